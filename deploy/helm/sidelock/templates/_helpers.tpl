{{- define "sidelock.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/*
The limit of 52 characters leaves room for the revision hash that a StatefulSet appends in a label. A longer name is
shortened and ends in a hash, so that names that differ only at the end stay distinct.
*/}}
{{- define "sidelock.fullname" -}}
{{- $name := include "sidelock.name" . }}
{{- $default := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- $fullname := default $default .Values.fullnameOverride }}
{{- if gt (len $fullname) 52 }}
  {{- $fullname = printf "%s-%s" (trunc 43 $fullname | trimSuffix "-") (sha256sum $fullname | trunc 8) }}
{{- end }}
{{- $fullname }}
{{- end }}

{{/* Returns "true" if the voters run in the chart's own StatefulSet instead of the application's pods. */}}
{{- define "sidelock.runsVoters" -}}
{{- if or (eq .Values.mode "central") .Values.dedicatedVoters }}true{{ end }}
{{- end }}

{{/* Returns "true" if the chart creates a NetworkPolicy. */}}
{{- define "sidelock.hasNetworkPolicy" -}}
{{- if dig "enabled" (include "sidelock.runsVoters" .) .Values.networkPolicy }}true{{ end }}
{{- end }}

{{/* Names the mode and the pods that vote. The peer Service records it, so that an upgrade detects a change. */}}
{{- define "sidelock.topology" -}}
{{- if eq .Values.mode "central" }}central mode
{{- else if .Values.dedicatedVoters }}dedicated voters
{{- else }}voting sidecars
{{- end }}
{{- end }}

{{/* The headless Service through which the pods discover each other. Its name is also the cluster name. */}}
{{- define "sidelock.peerServiceName" -}}
{{ include "sidelock.fullname" . }}-peers
{{- end }}

{{- define "sidelock.peerSecretName" -}}
{{- .Values.peerSecret.existingSecret | default (printf "%s-peer" (include "sidelock.fullname" .)) }}
{{- end }}

{{- define "sidelock.initRecordName" -}}
{{ include "sidelock.fullname" . }}-init
{{- end }}

{{- define "sidelock.tlsSecretName" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "sidelock.fullname" .)) }}
{{- end }}

{{- define "sidelock.authSecretName" -}}
{{- .Values.auth.existingSecret | default (printf "%s-auth" (include "sidelock.fullname" .)) }}
{{- end }}

{{- define "sidelock.serviceAccountName" -}}
{{- $default := .Values.serviceAccount.create | ternary (include "sidelock.fullname" .) "default" }}
{{- .Values.serviceAccount.name | default $default }}
{{- end }}

{{- define "sidelock.image" -}}
{{- $repository := .Values.image.repository }}
{{- with (.Values.global).imageRegistry }}
  {{- /* The first component of a name is a registry if it is localhost or has a dot or a port. */}}
  {{- $path := regexReplaceAll `^(localhost|[^/]*[.:][^/]*)/` $repository "" }}
  {{- $repository = printf "%s/%s" (trimSuffix "/" .) $path }}
{{- end }}
{{- with .Values.image }}
{{- $repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* Returns the global pull secrets and the chart's own. Some charts list the global ones as plain names. */}}
{{- define "sidelock.imagePullSecrets" -}}
{{- $secrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
  {{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- uniq $secrets | toYaml }}
{{- end }}

{{- define "sidelock.url" -}}
https://{{ include "sidelock.fullname" . }}.{{ .Release.Namespace }}.svc:5625
{{- end }}

{{/* The names under which clients reach the API, separated by commas. */}}
{{- define "sidelock.hosts" -}}
{{- range .Values.tls.extraHosts }}
  {{- if regexMatch `^[^:]*:\d+$` . }}
    {{- fail (printf "tls.extraHosts contains %s; remove the port" .) }}
  {{- end }}
{{- end }}
{{- $name := include "sidelock.fullname" . }}
{{- $svc := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $own := list $name (trimSuffix ".svc" $svc) $svc (printf "%s.%s" $svc .Values.clusterDomain) }}
{{- concat $own (.Values.tls.extraHosts | default list) | uniq | join "," }}
{{- end }}

{{/* Returns "true" if the chart generates an API key. Takes a list of the context and the key's name. */}}
{{- define "sidelock.generatesKeyNamed" -}}
{{- $ := first . }}
{{- $key := get (include "sidelock.enabledKeys" $ | fromYaml) (last .) }}
{{- if and (not $.Values.auth.existingSecret) $key (include "sidelock.generatesKey" $key) }}true{{ end }}
{{- end }}

{{- define "sidelock.labels" -}}
{{- $labels := dict
  "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-")
  "app.kubernetes.io/name" (include "sidelock.name" .)
  "app.kubernetes.io/instance" .Release.Name
  "app.kubernetes.io/version" .Chart.AppVersion
  "app.kubernetes.io/managed-by" .Release.Service }}
{{- merge $labels (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{/* Selects all pods of the cluster, including those of jobs. */}}
{{- define "sidelock.clusterLabels" -}}
sidelock-cluster: {{ include "sidelock.fullname" . | quote }}
{{- end }}

{{/* Selects the pods that can become voters. */}}
{{- define "sidelock.memberLabels" -}}
{{ include "sidelock.clusterLabels" . }}
sidelock-role: auto
{{- end }}

{{/*
Returns "true" if Helm is connected to Kubernetes. Without a connection, lookup returns an empty map, which for a
single object also means "not found". A list tells the two apart, because even an empty list has a kind.
*/}}
{{- define "sidelock.connected" -}}
{{- if lookup "v1" "Secret" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Returns "true" if the cluster is known to be installed already. */}}
{{- define "sidelock.installed" -}}
{{- if lookup "v1" "Service" .Release.Namespace (include "sidelock.peerServiceName" .) }}true{{ end }}
{{- end }}

{{/*
Returns "true" if this run is a first installation, which lets voters with empty volumes create the cluster. An earlier
installation has left the generated peer secret behind, or with the user's own secret, its record.
*/}}
{{- define "sidelock.permitsInit" -}}
{{- if and (ne .Values.cluster.state "existing") (include "sidelock.connected" .) (not (include "sidelock.installed" .)) }}
  {{- if .Values.peerSecret.existingSecret }}
    {{- if not (lookup "v1" "ConfigMap" .Release.Namespace (include "sidelock.initRecordName" .)) }}true{{ end }}
  {{- else if not (lookup "v1" "Secret" .Release.Namespace (include "sidelock.peerSecretName" .)) }}true
  {{- end }}
{{- end }}
{{- end }}

{{/* Returns "true" if any version of this chart created an object. Takes a list of the context and the object. */}}
{{- define "sidelock.isFromChart" -}}
{{- $label := dig "metadata" "labels" "helm.sh/chart" "" (last .) }}
{{- if regexMatch (printf `^%s-v?\d+\.` (first .).Chart.Name) $label }}true{{ end }}
{{- end }}

{{/*
Fails unless the replicas can bootstrap one cluster but not two. Takes a list of the context, the kind of the workload
and the count.
*/}}
{{- define "sidelock.checkReplicas" -}}
{{- $ := first . }}
{{- $replicas := last . | int }}
{{- $expect := int $.Values.cluster.bootstrapExpect }}
{{- $needed := max $expect $.Values.cluster.voters }}
{{- $alternative := empty (include "sidelock.runsVoters" $) | ternary ", or set sidelock.dedicatedVoters=true" "" }}
{{- if and (gt $replicas 0) (lt $replicas $needed) }}
  {{- fail (printf "%d replicas are too few for cluster.bootstrapExpect and cluster.voters; run at least %d%s"
    $replicas $needed $alternative) }}
{{- end }}
{{- $bootstraps := include "sidelock.permitsInit" $ }}
{{- /* The voters of a Deployment are ephemeral, so they need no permission. */}}
{{- if eq (index . 1) "Deployment" }}
  {{- $bootstraps = and (ne $.Values.cluster.state "existing") (not (include "sidelock.installed" $)) }}
{{- end }}
{{- if and $bootstraps (ge $replicas (mul 2 $expect)) }}
  {{- fail (printf "%d replicas could bootstrap two clusters; set cluster.bootstrapExpect to at least %d%s"
    $replicas (div $replicas 2 | add1) $alternative) }}
{{- end }}
{{- end }}

{{/*
Fails if a StatefulSet would lose several pods at once. Takes a list of the context, name and replicas. Returns an
annotation for the StatefulSet with its last size other than 0, because a stopped cluster keeps its voters.
*/}}
{{- define "sidelock.checkScaleDown" -}}
{{- $replicas := last . | int }}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" (first .).Release.Namespace (index . 1) }}
{{- $current := dig "spec" "replicas" 0 $statefulSet | int }}
{{- $last := $current | default (dig "metadata" "annotations" "sidelock-last-replicas" 0 $statefulSet) | int }}
{{- if and (gt $replicas 0) (lt $replicas (sub $last 1)) }}
  {{- if eq $current 0 }}
    {{- fail (printf "the stopped cluster had %d replicas, so %d could lack a majority of the voters; scale to %d first"
      $last $replicas $last) }}
  {{- end }}
  {{- fail (printf "scaling from %d to %d replicas could stop a majority of the voters; scale to %d first"
    $current $replicas (sub $current 1)) }}
{{- end -}}
sidelock-last-replicas: {{ $replicas | default $last | quote }}
{{- end }}
