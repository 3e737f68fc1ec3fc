{{- if .Values.metrics.serviceMonitor.enabled }}
{{- $name := include "sidelock.fullname" . }}
{{- $labels := include "sidelock.labels" . | fromYaml }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-metrics
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "sidelock.clusterLabels" . | fromYaml) $labels | toYaml | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  # This includes the proxies, because only a candidate's own sidecar reports whether it leads.
  selector: {{- include "sidelock.clusterLabels" . | nindent 4 }}
  ports:
    - {name: ops, port: 5627, targetPort: 5627}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) (.Values.metrics.serviceMonitor.labels | default dict) $labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "sidelock.clusterLabels" . | nindent 6 }}
  endpoints:
    - port: ops
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      # The alerts and the dashboard require a separate job for each cluster, with "sidelock" in its name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: sidelock-{{ .Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
