{{/*
Adds the sidecar to a Deployment, StatefulSet, Job or CronJob of a parent chart, and prints the result:

    {{ include "sidelock.inject" (dict "sidelock" .Subcharts.sidelock "workload" (include "web.deployment" .)) }}

README.md lists the fields that it changes.
*/}}
{{- define "sidelock.inject" -}}
{{- if not (and (kindIs "map" .) .sidelock (kindIs "string" .workload)) }}
  {{- fail `sidelock.inject takes (dict "sidelock" .Subcharts.sidelock "workload" (include "YOUR-TEMPLATE" .))` }}
{{- end }}
{{- $ := .sidelock }}
{{- if ne $.Values.mode "sidecar" }}
  {{- fail "sidelock.inject requires the value sidelock.mode=sidecar" }}
{{- end }}
{{- $workload := fromYaml .workload }}
{{- if $workload.Error }}
  {{- fail (printf "the workload for sidelock.inject is not valid YAML: %s" $workload.Error) }}
{{- end }}
{{- $kind := toString $workload.kind }}
{{- $severalDocuments := regexMatch `\S\s*\n---\s+\S` .workload }}
{{- if or $severalDocuments (not (has $kind (list "Deployment" "StatefulSet" "Job" "CronJob"))) }}
  {{- fail "the workload for sidelock.inject must be exactly one Deployment, StatefulSet, Job or CronJob" }}
{{- end }}
{{- $spec := $workload.spec }}
{{- if eq $kind "CronJob" }}
  {{- $spec = $spec.jobTemplate.spec }}
{{- else if eq $kind "Deployment" }}
  {{- include "sidelock.inject.deployment" (list $ $spec) }}
{{- else if eq $kind "StatefulSet" }}
  {{- include "sidelock.inject.statefulSet" (list $ $spec) }}
{{- end }}
{{- $isJob := hasSuffix "Job" $kind }}
{{- $pod := dict "root" $ "template" $spec.template "proxy" $isJob "ephemeral" (ne $kind "StatefulSet") }}
{{- include "sidelock.inject.podMetadata" $pod }}
{{- include "sidelock.inject.podSpec" $pod }}
{{- toYaml $workload }}
{{- end }}

{{/* A rollout must wait after each pod, so that the cluster can replace a voter before the next pod stops. */}}
{{- define "sidelock.inject.members" -}}
{{- $spec := last . }}
{{- if not (kindIs "invalid" $spec.replicas) }}
  {{- include "sidelock.checkReplicas" (list (first .) $spec.replicas) }}
{{- end }}
{{- $_ := set $spec "minReadySeconds" (max 10 ($spec.minReadySeconds | default 0)) }}
{{- end }}

{{/* A new pod must start before an old one stops, so that it can replace the old one as a voter. */}}
{{- define "sidelock.inject.deployment" -}}
{{- include "sidelock.inject.members" . }}
{{- $spec := last . }}
{{- $strategy := $spec.strategy | default dict }}
{{- $update := $strategy.rollingUpdate | default dict }}
{{- $maxUnavailable := dig "maxUnavailable" 0 $update | toString }}
{{- if or (eq (toString $strategy.type) "Recreate") (not (has $maxUnavailable (list "0" "0%"))) }}
  {{- fail "a Deployment with sidelock needs a RollingUpdate with maxUnavailable: 0, or a rollout loses locks" }}
{{- end }}
{{- $update = dict "maxSurge" ($update.maxSurge | default 1) "maxUnavailable" 0 }}
{{- $_ := set $spec "strategy" (dict "type" "RollingUpdate" "rollingUpdate" $update) }}
{{- end }}

{{- define "sidelock.inject.statefulSet" -}}
{{- include "sidelock.inject.members" . }}
{{- $spec := last . }}
{{- if ne (toString $spec.podManagementPolicy) "Parallel" }}
  {{- fail "a StatefulSet with sidelock needs podManagementPolicy: Parallel, or its first pod never starts" }}
{{- end }}
{{- $strategy := $spec.updateStrategy | default dict }}
{{- if ne (toString $strategy.type) "OnDelete" }}
  {{- $_ := set $spec "updateStrategy" (merge $strategy (dict "rollingUpdate" (dict "maxUnavailable" 1))) }}
  {{- if ne (toString $strategy.rollingUpdate.maxUnavailable) "1" }}
    {{- fail "a StatefulSet with sidelock needs maxUnavailable: 1, or a rollout stops a majority of the voters" }}
  {{- end }}
{{- end }}
{{- if has "Delete" (values ($spec.persistentVolumeClaimRetentionPolicy | default dict)) }}
  {{- fail "a StatefulSet with sidelock must retain its volumes; remove persistentVolumeClaimRetentionPolicy" }}
{{- end }}
{{- $_ := set $spec "persistentVolumeClaimRetentionPolicy" (dict "whenScaled" "Retain" "whenDeleted" "Retain") }}
{{- $claim := include "sidelock.volumeClaimTemplate" (first .) | fromYaml }}
{{- $_ = set $spec "volumeClaimTemplates" (append ($spec.volumeClaimTemplates | default list) $claim) }}
{{- end }}

{{- define "sidelock.inject.podMetadata" -}}
{{- $metadata := .template.metadata | default dict }}
{{- $labels := include "sidelock.clusterLabels" .root | fromYaml }}
{{- $_ := set $labels "sidelock-role" (.proxy | ternary "proxy" "auto") }}
{{- $_ = set $metadata "labels" (merge $labels ($metadata.labels | default dict)) }}
{{- $annotations := $metadata.annotations | default dict }}
{{- range $name, $ports := include "sidelock.meshAnnotations" .root | fromYaml }}
  {{- $_ = set $annotations $name (list (get $annotations $name) $ports | compact | join ",") }}
{{- end }}
{{- $_ = set $metadata "annotations" $annotations }}
{{- $_ = set .template "metadata" $metadata }}
{{- end }}

{{- define "sidelock.inject.podSpec" -}}
{{- $ := .root }}
{{- $pod := .template.spec }}
{{- if $pod.hostNetwork }}
  {{- fail "a pod with sidelock cannot use hostNetwork, which exposes the sidecar's API to every process on the host" }}
{{- end }}
{{- range $pod.containers }}
  {{- if and .ports $.Values.networkPolicy.enabled (not $.Values.networkPolicy.extraIngress) }}
    {{- fail (print "sidelock's NetworkPolicy would close the ports of the container " .name "; allow them in "
      "sidelock.networkPolicy.extraIngress, or set sidelock.networkPolicy.enabled=false") }}
  {{- end }}
{{- end }}

{{- /* The sidecar comes first, so that the application's init containers can use locks too. */}}
{{- $sidecar := include "sidelock.container" . | fromYaml }}
{{- $_ := set $pod "initContainers" (prepend ($pod.initContainers | default list) $sidecar) }}
{{- $secretName := include "sidelock.peerSecretName" $ }}
{{- $peer := include "sidelock.secretVolume" (list "sidelock-peer" $secretName "peer.secret") }}
{{- $volumes := concat ($pod.volumes | default list) (list (fromYaml $peer)) ($.Values.extraVolumes | default list) }}
{{- if .ephemeral }}
  {{- $emptyDir := dict "sizeLimit" $.Values.persistence.size }}
  {{- $volumes = append $volumes (dict "name" "sidelock-data" "emptyDir" $emptyDir) }}
{{- end }}
{{- $_ = set $pod "volumes" $volumes }}
{{- with $.Values.imagePullSecrets }}
  {{- $_ = set $pod "imagePullSecrets" (concat ($pod.imagePullSecrets | default list) . | uniq) }}
{{- end }}

{{- /* The sidecar is not signaled until the application has exited. */}}
{{- $grace := add (dig "terminationGracePeriodSeconds" 30 $pod) (include "sidelock.shutdownSeconds" $) }}
{{- $_ = set $pod "terminationGracePeriodSeconds" $grace }}
{{- $_ = set $pod "enableServiceLinks" (dig "enableServiceLinks" false $pod) }}
{{- $security := $pod.securityContext | default dict }}
{{- if not (hasKey $security "fsGroup") }}
  {{- $group := pick ($.Values.podSecurityContext | default dict) "fsGroup" "fsGroupChangePolicy" }}
  {{- $_ = set $pod "securityContext" (merge $security $group) }}
{{- end }}
{{- if not $pod.topologySpreadConstraints }}
  {{- $_ = set $pod "topologySpreadConstraints" (include "sidelock.topologySpreadConstraints" $ | fromYamlArray) }}
{{- end }}
{{- end }}
