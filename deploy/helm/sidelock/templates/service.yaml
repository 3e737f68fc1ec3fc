apiVersion: v1
kind: Service
metadata:
  name: {{ include "sidelock.peerServiceName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
  annotations:
    sidelock-topology: {{ include "sidelock.topology" . }}
spec:
  clusterIP: None
  # The pods must discover each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "sidelock.memberLabels" . | nindent 4 }}
  ports:
    # Before Kubernetes 1.33, a Service cannot resolve the named ports of a native sidecar.
    - {name: peer, port: 5626, targetPort: 5626}
{{- if eq .Values.mode "central" }}
{{- if and .Values.service.headless (ne .Values.service.type "ClusterIP") }}
  {{- fail "service.headless requires service.type=ClusterIP" }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sidelock.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if .Values.service.headless }}
  clusterIP: None
  {{- end }}
  selector: {{- include "sidelock.memberLabels" . | nindent 4 }}
  ports:
    - {name: tls-api, port: 5625, targetPort: 5625}
{{- end }}
