{{- if .Values.metrics.prometheusRule.enabled }}
{{- $labels := include "sidelock.labels" . | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sidelock.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (dict) (.Values.metrics.prometheusRule.labels | default dict) $labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/sidelock.rules.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
