{{- define "example.deployment" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicaCount }}
  selector:
    matchLabels:
      app: {{ .Release.Name }}
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      containers:
        - name: web
          image: {{ .Values.image }}
          # Only the pod that leads the election runs the command.
          command: [sidelock, elect, example, --, sleep, "86400"]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
{{- end }}
{{ include "sidelock.inject" (dict "sidelock" .Subcharts.sidelock "workload" (include "example.deployment" .)) }}
