{{- if dig "enabled" (include "sidelock.runsVoters" .) .Values.podDisruptionBudget }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "sidelock.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "sidelock.memberLabels" . | nindent 6 }}
{{- end }}
