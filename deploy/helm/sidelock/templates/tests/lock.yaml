{{- /* `helm test` acquires a lock through the Service. It needs the key and the CA that the chart generates. */}}
{{- if and (eq .Values.mode "central") (include "sidelock.generatesAdminKey" .) (not .Values.tls.existingSecret) }}
{{- $name := include "sidelock.fullname" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  containers:
    - name: test
      image: {{ include "sidelock.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [run, helm-test, --timeout, 1m, --, /sidelock, version]
      env:
        - {name: SIDELOCK_SERVER, value: {{ include "sidelock.url" . | quote }}}
        - {name: SIDELOCK_API_CA, value: /etc/sidelock/ca.crt}
        - {name: SIDELOCK_API_KEY_FILE, value: /etc/sidelock/key}
      {{- pick .Values "resources" "securityContext" | toYaml | nindent 6 }}
      volumeMounts:
        - {name: key, mountPath: /etc/sidelock, readOnly: true}
  volumes:
    - {{ include "sidelock.secretVolume" (list "key" (printf "%s-key-admin" $name) "key" "ca.crt") | indent 6 | trim }}
{{- end }}
