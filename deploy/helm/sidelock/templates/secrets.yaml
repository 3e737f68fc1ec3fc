{{- /* All Secrets are in one file, because several of them contain or depend on the same generated value. */}}
{{- $name := include "sidelock.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $central := eq .Values.mode "central" }}
{{- $generatePeer := not .Values.peerSecret.existingSecret }}
{{- $generateTLS := and $central (not .Values.tls.existingSecret) }}
{{- $generateAuth := and $central (not .Values.auth.existingSecret) }}
{{- $keys := include "sidelock.enabledKeys" . | fromYaml }}

{{- $alternatives := list }}
{{- if $generatePeer }}{{ $alternatives = append $alternatives "peerSecret.existingSecret" }}{{ end }}
{{- if $generateTLS }}{{ $alternatives = append $alternatives "tls.existingSecret" }}{{ end }}
{{- range $keyName, $key := $keys }}
  {{- if and $generateAuth (include "sidelock.generatesKey" $key) }}
    {{- $alternatives = append $alternatives (printf "auth.keys.%s.sha256" $keyName) }}
  {{- end }}
{{- end }}
{{- include "sidelock.checkCanGenerate" (list . $alternatives) }}

{{- $peerName := include "sidelock.peerSecretName" . }}
{{- if $generatePeer }}
{{- with lookup "v1" "Secret" $namespace $peerName }}
{{- include "sidelock.checkOwnSecret" (list $ . "peerSecret.existingSecret") }}
{{- else }}
{{- if include "sidelock.installed" . }}
  {{- fail (print "the Secret " $peerName " is missing; restore it, because a new one disconnects the running pods "
    "until all have reloaded it. If it is lost, or --no-hooks skipped it, set peerSecret.existingSecret=" $peerName
    " and run: openssl rand -base64 32 | kubectl -n " $namespace " create secret generic " $peerName
    " --from-file=peer.secret=/dev/stdin") }}
{{- end }}
---
{{ include "sidelock.unmanagedObject" (list . "Secret" $peerName) }}
type: Opaque
data:
  peer.secret: {{ printf "%s\n" (randBytes 32) | b64enc }}
{{- end }}
{{- end }}

{{- $ca := dict }}
{{- if $generateTLS }}
{{- $caName := printf "%s-ca" $name }}
{{- with lookup "v1" "Secret" $namespace $caName }}
{{- include "sidelock.checkOwnSecret" (list $ . "tls.existingSecret") }}
{{- $ca = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
{{- else }}
{{- $ca = genCA $caName 7300 }}
---
{{ include "sidelock.unmanagedObject" (list . "Secret" $caName) }}
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- end }}

{{- /* The certificate is issued again when its names or its CA change. localhost is for `kubectl port-forward`. */}}
{{- $tlsName := include "sidelock.tlsSecretName" . }}
{{- $hosts := printf "%s,localhost,127.0.0.1" (include "sidelock.hosts" .) }}
{{- $current := lookup "v1" "Secret" $namespace $tlsName }}
{{- if or (ne (dig "metadata" "annotations" "sidelock-hosts" "" $current) $hosts)
  (ne (dig "data" "ca.crt" "" $current) (b64enc $ca.Cert)) }}
{{- include "sidelock.checkOwnSecret" (list . $current "tls.existingSecret") }}
{{- $ips := list }}
{{- $dnsNames := list }}
{{- range splitList "," $hosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . }}{{ else }}{{ $dnsNames = append $dnsNames . }}{{ end }}
{{- end }}
{{- $cert := genSignedCert $name $ips $dnsNames 3650 $ca }}
---
{{ include "sidelock.unmanagedObject" (list . "Secret" $tlsName) }}
    sidelock-hosts: {{ quote $hosts }}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $cert.Cert }}
  tls.key: {{ b64enc $cert.Key }}
{{- end }}
{{- end }}

{{- /* Each API key has its own Secret for its application. The sidelock pods get only the digests. */}}
{{- if $generateAuth }}
{{- $entries := list }}
{{- range $keyName, $key := $keys }}
{{- $entry := merge (dict "name" $keyName) (pick $key "verbs" "prefixes" "expires" "sha256") }}
{{- with $key.maxLeases }}{{ $_ := set $entry "max_leases" (int .) }}{{ end }}
{{- with $key.uriSAN }}{{ $_ := set $entry "uri_san" . }}{{ end }}
{{- with $key.dnsSAN }}{{ $_ := set $entry "dns_san" . }}{{ end }}
{{- if and (or $key.uriSAN $key.dnsSAN) (not $.Values.tls.clientCASecret) }}
  {{- fail (printf "auth.keys.%s matches a client certificate; set tls.clientCASecret" $keyName) }}
{{- end }}
{{- $entries = append $entries $entry }}
{{- if include "sidelock.generatesKey" $key }}
{{- $secretName := printf "%s-key-%s" $name $keyName }}
{{- $value := lookup "v1" "Secret" $namespace $secretName | dig "data" "key" "" | b64dec | default (randAlphaNum 48) }}
{{- $_ := set $entry "sha256" (trim $value | sha256sum) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secretName }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "sidelock.labels" $ | nindent 4 }}
type: Opaque
data:
  key: {{ b64enc $value }}
  {{- if $generateTLS }}
  ca.crt: {{ b64enc $ca.Cert }}
  {{- end }}
{{- end }}
{{- end }}
{{- include "sidelock.checkKeys" $entries }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "sidelock.authSecretName" . }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "sidelock.labels" . | nindent 4 }}
type: Opaque
data:
  keys.yaml: {{ dict "keys" $entries | toYaml | b64enc }}
{{- end }}
