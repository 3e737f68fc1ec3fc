{{- define "sidelock.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* The limit of 52 characters leaves room for the revision hash that a StatefulSet appends in a label. */}}
{{- define "sidelock.fullname" -}}
{{- $name := include "sidelock.name" . }}
{{- $default := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- default $default .Values.fullnameOverride | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The headless Service through which the pods discover each other. Its name is also the cluster name. */}}
{{- define "sidelock.peerServiceName" -}}
{{ include "sidelock.fullname" . }}-peers
{{- end }}

{{- define "sidelock.peerSecretName" -}}
{{- .Values.peerSecret.existingSecret | default (printf "%s-peer" (include "sidelock.fullname" .)) }}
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
{{- with .Values.image }}
{{- .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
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

{{/* Returns "true" if the chart generates an API key named admin. */}}
{{- define "sidelock.generatesAdminKey" -}}
{{- with .Values.auth }}
{{- if and (not .existingSecret) .keys .keys.admin (include "sidelock.generatesKey" .keys.admin) }}true{{ end }}
{{- end }}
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

{{/* Returns "true" if any version of this chart created an object. Takes a list of the context and the object. */}}
{{- define "sidelock.isFromChart" -}}
{{- $label := dig "metadata" "labels" "helm.sh/chart" "" (last .) }}
{{- if regexMatch (printf `^%s-v?\d+\.` (first .).Chart.Name) $label }}true{{ end }}
{{- end }}

{{/* Fails unless the replicas can bootstrap one cluster but not two. Takes a list of the context and the count. */}}
{{- define "sidelock.checkReplicas" -}}
{{- $ := first . }}
{{- $replicas := last . | int }}
{{- $expect := int $.Values.cluster.bootstrapExpect }}
{{- $needed := max $expect $.Values.cluster.voters }}
{{- if and (gt $replicas 0) (lt $replicas $needed) }}
  {{- fail (printf "%d replicas are too few for cluster.bootstrapExpect and cluster.voters; run at least %d"
    $replicas $needed) }}
{{- end }}
{{- if and (ge $replicas (mul 2 $expect)) (eq $.Values.cluster.state "new") (not (include "sidelock.installed" $)) }}
  {{- fail (print $replicas " replicas could bootstrap two clusters. For a new cluster or a Deployment, set "
    "cluster.bootstrapExpect to at least " (div $replicas 2 | add1) ". For a StatefulSet that is already running, set "
    "cluster.state=existing instead") }}
{{- end }}
{{- end }}

{{/* Fails if a StatefulSet would lose several pods at once. Takes a list of the context, name and replicas. */}}
{{- define "sidelock.checkScaleDown" -}}
{{- $replicas := last . | int }}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" (first .).Release.Namespace (index . 1) }}
{{- $current := dig "spec" "replicas" 0 $statefulSet | int }}
{{- if and (gt $replicas 0) (lt $replicas (sub $current 1)) }}
  {{- fail (printf "scaling from %d to %d replicas could stop a majority of the voters; scale to %d first"
    $current $replicas (sub $current 1)) }}
{{- end }}
{{- end }}
