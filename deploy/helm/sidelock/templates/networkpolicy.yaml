{{- if include "sidelock.hasNetworkPolicy" . }}
{{- /* A policy closes all other ports of its pods, so it selects the application's pods only on request. */}}
{{- $votersOnly := not .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sidelock.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include ($votersOnly | ternary "sidelock.memberLabels" "sidelock.clusterLabels") . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if eq .Values.mode "central" }}
    - ports: [{port: 5625, protocol: TCP}]
      {{- with .Values.networkPolicy.apiFrom }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels:
              sidelock-test: {{ include "sidelock.fullname" $ | quote }}
      {{- end }}
    {{- end }}
    - ports: [{port: 5626, protocol: TCP}]
      from:
        - podSelector:
            matchLabels: {{- include "sidelock.clusterLabels" . | nindent 14 }}
    - ports: [{port: 5627, protocol: TCP}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
