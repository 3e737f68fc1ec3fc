{{- define "example.cronJob" -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-nightly
spec:
  schedule: "30 2 * * *"
  timeZone: Etc/UTC
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: nightly
              image: {{ .Values.image }}
              command: [sidelock, run, nightly, --once-per, "CRON_TZ=Etc/UTC 30 2 * * *", --verbose, --]
              args: [sh, -c, 'echo "token $FENCING_TOKEN"']
              securityContext: {{- toYaml .Values.securityContext | nindent 16 }}
{{- end }}
{{ include "sidelock.inject" (dict "sidelock" .Subcharts.sidelock "workload" (include "example.cronJob" .)) }}
