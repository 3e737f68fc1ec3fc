{{/* Returns "true" if the chart may generate secrets. */}}
{{- define "sidelock.canGenerate" -}}
{{- if or .Values.generateSecretsOffline (include "sidelock.connected" .) }}true{{ end }}
{{- end }}

{{/*
Fails if the chart would generate a secret without knowing whether one exists. Takes a list of the context and the
values that would avoid it.
*/}}
{{- define "sidelock.checkCanGenerate" -}}
{{- $ := first . }}
{{- if and (last .) (not (include "sidelock.canGenerate" $)) }}
  {{- fail (print "cannot generate secrets without a connection to Kubernetes (helm template, Argo CD, "
    "--dry-run=client), because every run would replace them and disconnect the running pods. Provide your own with "
    (join ", " (last .)) ". To only preview the manifests, set generateSecretsOffline=true") }}
{{- end }}
{{- end }}

{{/*
The header of an object that Helm creates but does not manage. Because it is a hook, a rollback does not revert it, and
an uninstallation keeps it along with the volumes. Helm replaces a hook that it finds in the output, so render it only
if it is missing or outdated. Takes a list of the context, the kind and the name, and ends with the annotations.
*/}}
{{- define "sidelock.unmanagedObject" -}}
{{- $ := first . -}}
apiVersion: v1
kind: {{ index . 1 }}
metadata:
  name: {{ last . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "sidelock.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
{{- end }}

{{/*
Fails if a Secret exists but another tool created it. Takes a list of the context, the result of lookup, and the value
with which to provide a Secret.
*/}}
{{- define "sidelock.checkOwnSecret" -}}
{{- $secret := index . 1 }}
{{- if and $secret (not (include "sidelock.isFromChart" (list (first .) $secret))) }}
  {{- fail (printf "the Secret %s is not from this chart; provide your own with %s, or set fullnameOverride"
    $secret.metadata.name (last .)) }}
{{- end }}
{{- end }}

{{/*
Fails if the server would reject the entries of an auth file for a reason that values.schema.json does not cover.
Running pods ignore such a file, so the upgrade would succeed without revoking a key, and no pod could start again.
*/}}
{{- define "sidelock.checkKeys" -}}
{{- if not . }}
  {{- fail "the API requires at least one key; add one to auth.keys, or set auth.existingSecret" }}
{{- else if gt (len .) 256 }}
  {{- fail (printf "auth.keys has %d keys; the server accepts at most 256" (len .)) }}
{{- end }}
{{- $nameByCredential := dict }}
{{- range $key := . }}
  {{- $credential := pick $key "sha256" "uri_san" "dns_san" }}
  {{- if gt (len $credential) 1 }}
    {{- fail (printf "auth.keys.%s: set only one of sha256, uriSAN and dnsSAN" $key.name) }}
  {{- end }}
  {{- with get $nameByCredential (toJson $credential) }}
    {{- fail (printf "auth.keys.%s has the same %s as auth.keys.%s; use a different one for each"
      $key.name (keys $credential | first | replace "_san" "SAN") .) }}
  {{- end }}
  {{- $_ := set $nameByCredential (toJson $credential) $key.name }}
  {{- /* urlParse fails for an invalid URI. */}}
  {{- with $key.uri_san }}{{ $_ := urlParse . }}{{ end }}
  {{- if and (has "*" $key.prefixes) (gt (len $key.prefixes) 1) }}
    {{- fail (printf `auth.keys.%s.prefixes: "*" matches every name, so it must be the only prefix` $key.name) }}
  {{- end }}
  {{- range $key.prefixes }}
    {{- $unprintable := regexMatch `[\p{Cc}\x{61c}\x{200e}\x{200f}\x{2028}-\x{202e}\x{2066}-\x{2069}]` . }}
    {{- if or (gt (len .) 255) (ne (trim .) .) $unprintable (regexMatch `[\x{feff}\x{fffd}-\x{ffff}]` .) }}
      {{- fail (printf "auth.keys.%s.prefixes: %q must be at most 255 bytes of printable text, not padded with spaces"
        $key.name .) }}
    {{- end }}
  {{- end }}
  {{- with $key.expires }}
    {{- /* toDate returns the year 1 for invalid input. */}}
    {{- if eq (toDate (contains "T" . | ternary "2006-01-02T15:04:05Z07:00" "2006-01-02") .).Year 1 }}
      {{- fail (printf "auth.keys.%s.expires: %s is not a valid date or time" $key.name .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Returns "true" if the release has a generated key named admin with the default permissions. Earlier charts created it
without an entry in the user's values. A restricted key does not count, because keeping it would widen its permissions.
*/}}
{{- define "sidelock.hasFullAccessKey" -}}
{{- if lookup "v1" "Secret" .Release.Namespace (printf "%s-key-admin" (include "sidelock.fullname" .)) }}
  {{- $auth := lookup "v1" "Secret" .Release.Namespace (printf "%s-auth" (include "sidelock.fullname" .)) }}
  {{- $default := set (include "sidelock.keyDefaults" . | fromYaml).admin "name" "admin" }}
  {{- range dig "data" "keys.yaml" "" $auth | b64dec | fromYaml | dig "keys" list }}
    {{- if deepEqual (omit . "sha256") $default }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Returns "true" if the chart generates a secret for the given entry of auth.keys. */}}
{{- define "sidelock.generatesKey" -}}
{{- if not (or .sha256 .uriSAN .dnsSAN) }}true{{ end }}
{{- end }}
