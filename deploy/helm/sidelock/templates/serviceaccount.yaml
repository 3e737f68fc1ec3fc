{{- if and (include "sidelock.runsVoters" .) .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "sidelock.serviceAccountName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
