{{- if .Values.metrics.dashboard.enabled }}
{{- $labels := include "sidelock.labels" . | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sidelock.fullname" . }}-dashboard
  namespace: {{ .Values.metrics.dashboard.namespace | default .Release.Namespace | quote }}
  labels: {{- merge (dict) (.Values.metrics.dashboard.labels | default dict) $labels | toYaml | nindent 4 }}
  {{- with .Values.metrics.dashboard.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data: {{- (.Files.Glob "files/sidelock.json").AsConfig | nindent 2 }}
{{- end }}
