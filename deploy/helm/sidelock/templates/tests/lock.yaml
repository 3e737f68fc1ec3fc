{{- /* `helm test` acquires a lock through the Service. It needs the key that the chart generates. */}}
{{- if and (eq .Values.mode "central") (include "sidelock.generatesKeyNamed" (list . "helm-test")) }}
{{- $name := include "sidelock.fullname" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
    sidelock-test: {{ quote $name }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "sidelock.securityContext" (list . .Values.podSecurityContext) | nindent 4 }}
  {{- with include "sidelock.imagePullSecrets" . | fromYamlArray }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with pick .Values "nodeSelector" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  containers:
    - name: test
      image: {{ include "sidelock.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [run, helm-test, --wait, 1m, --, /sidelock, version]
      env:
        - {name: SIDELOCK_SERVER, value: {{ include "sidelock.url" . | quote }}}
        - {name: SIDELOCK_API_CA, value: /etc/sidelock/ca/ca.crt}
        - {name: SIDELOCK_API_KEY_FILE, value: /etc/sidelock/key/key}
      resources: {{- include "sidelock.omitEmpty" .Values.resources | nindent 8 }}
      securityContext: {{- include "sidelock.securityContext" (list . .Values.securityContext) | nindent 8 }}
      volumeMounts:
        - {name: key, mountPath: /etc/sidelock/key, readOnly: true}
        - {name: ca, mountPath: /etc/sidelock/ca, readOnly: true}
  volumes:
    {{- $keySecret := printf "%s-key-helm-test" $name }}
    {{- $caSecret := .Values.tls.existingSecret | default $keySecret }}
    {{- range list (list "key" $keySecret "key") (list "ca" $caSecret "ca.crt") }}
    - {{ include "sidelock.secretVolume" . | indent 6 | trim }}
    {{- end }}
{{- end }}
