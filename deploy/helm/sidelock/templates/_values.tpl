{{/*
Helm merges a map with its defaults, and Helm 4.2 and 4.3 ignore a null in the values.yaml of a parent chart. The
templates in this file therefore let the user remove each default without null. They return YAML.
*/}}

{{/* Returns a map without its empty strings and nulls, and without the maps that have nothing else. */}}
{{- define "sidelock.omitEmpty" -}}
{{- $result := dict }}
{{- range $name, $value := . }}
  {{- if kindIs "map" $value }}
    {{- with include "sidelock.omitEmpty" $value | fromYaml }}{{ $_ := set $result $name . }}{{ end }}
  {{- else if not (has (toJson $value) (list `""` "null")) }}
    {{- $_ := set $result $name $value }}
  {{- end }}
{{- end }}
{{- toYaml $result }}
{{- end }}

{{/*
Returns the permissions that the keys with these names have by default. They are not in values.yaml, because a default
there could not be told from the user's choice, and --reuse-values would ignore it.
*/}}
{{- define "sidelock.keyDefaults" -}}
admin: {verbs: [read, write, admin], prefixes: ["*"]}
helm-test: {verbs: [read, write], prefixes: [helm-test]}
{{- end }}

{{/* Returns the enabled API keys: the entries of auth.keys, and those that the chart adds if they have no entry. */}}
{{- define "sidelock.enabledKeys" -}}
{{- $entries := dict }}
{{- if eq .Values.mode "central" }}
  {{- if include "sidelock.canGenerate" . }}{{ $_ := set $entries "helm-test" dict }}{{ end }}
  {{- if include "sidelock.hasFullAccessKey" . }}{{ $_ := set $entries "admin" dict }}{{ end }}
{{- end }}
{{- range $name, $key := .Values.auth.keys }}{{ $_ := set $entries $name $key }}{{ end }}
{{- $defaults := include "sidelock.keyDefaults" . | fromYaml }}
{{- $keys := dict }}
{{- range $name, $key := $entries }}
  {{- if and (kindIs "map" $key) (dig "enabled" true $key) }}
    {{- $_ := set $keys $name (merge (omit $key "enabled") (dig $name dict $defaults)) }}
  {{- end }}
{{- end }}
{{- toYaml $keys }}
{{- end }}

{{/*
Returns the security context of a pod or container. Takes a list of the chart's context and the setting. OpenShift
assigns the IDs itself, and rejects the default ones.
*/}}
{{- define "sidelock.securityContext" -}}
{{- $security := include "sidelock.omitEmpty" (last .) | fromYaml }}
{{- if (first .).Capabilities.APIVersions.Has "security.openshift.io/v1" }}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" }}
    {{- if eq (get $security . | int) 65532 }}{{ $_ := unset $security . }}{{ end }}
  {{- end }}
{{- end }}
{{- toYaml $security }}
{{- end }}

{{/*
Returns the enabled probes, and takes the dict of sidelock.container. Kubernetes allows one handler in each, so any
other replaces the default httpGet. A proxy has no readiness probe, because its rollout does not affect the quorum.
*/}}
{{- define "sidelock.probes" -}}
{{- $settings := pick .root.Values "startupProbe" "readinessProbe" "livenessProbe" }}
{{- if .proxy }}{{ $settings = omit $settings "readinessProbe" }}{{ end }}
{{- range $name, $setting := $settings }}
  {{- if and $setting (dig "enabled" true $setting) }}
    {{- $probe := include "sidelock.omitEmpty" (omit $setting "enabled") | fromYaml }}
    {{- if pick $probe "exec" "grpc" "tcpSocket" }}{{ $probe = omit $probe "httpGet" }}{{ end }}
    {{- if ne (pick $probe "exec" "grpc" "httpGet" "tcpSocket" | len) 1 }}
      {{- fail (printf "%s needs exactly one of exec, grpc, httpGet and tcpSocket, or enabled: false" $name) }}
    {{- end }}
    {{- $path := dig "httpGet" "path" "" $probe }}
    {{- if and $.failOpen (hasPrefix "/readyz" $path) (not (contains "fail_open" $path)) }}
      {{- $_ := set $probe.httpGet "path" (print $path (contains "?" $path | ternary "&" "?") "fail_open=1") }}
    {{- end }}
    {{- /* --reuse-values keeps the default of earlier charts, which would restart a waiting node every hour. */}}
    {{- if and (eq $name "startupProbe") (eq (int $probe.failureThreshold) 3600) }}
      {{- $_ := set $probe "failureThreshold" 2147483647 }}
    {{- end }}
    {{- /* The delay pauses a rollout after each pod, so that the cluster can stabilize. */}}
    {{- if eq $name "readinessProbe" }}
      {{- $_ := set $probe "initialDelaySeconds" (max 10 ($probe.initialDelaySeconds | default 0)) }}
    {{- end }}
    {{- dict $name $probe | toYaml | nindent 0 }}
  {{- end }}
{{- end }}
{{- end }}
