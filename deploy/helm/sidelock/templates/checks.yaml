{{- /* This file creates no objects. It rejects values for reasons that values.schema.json cannot explain. */}}
{{- $name := include "sidelock.fullname" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
  {{- fail (printf "%s is not a valid name for a Service; use another release name, or set fullnameOverride" $name) }}
{{- end }}

{{- /* The peers Service identifies the cluster, so another name would replace it with an empty one. */}}
{{- if not (include "sidelock.installed" .) }}
  {{- range (lookup "v1" "Service" .Release.Namespace "").items }}
    {{- $sameRelease := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
    {{- if and $sameRelease (include "sidelock.isFromChart" (list $ .)) (hasSuffix "-peers" .metadata.name) }}
      {{- $old := trimSuffix "-peers" .metadata.name }}
      {{- fail (printf "renaming %s to %s would replace the cluster with an empty one; set fullnameOverride=%s"
        $old $name $old) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* An upgrade can stop the old voters before the new ones have joined, and each mode has its own API. */}}
{{- with lookup "v1" "Service" .Release.Namespace (include "sidelock.peerServiceName" .) }}
  {{- $topology := include "sidelock.topology" $ }}
  {{- if ne (dig "metadata" "annotations" "sidelock-topology" "" .) $topology }}
    {{- fail (print "switching " $name " to " $topology " could replace the cluster with an empty one, "
      "or cut off its clients; keep the previous values of dedicatedVoters and mode, or first remove sidelock and its "
      "volume claims, as the chart's README describes. If you have removed the dependency, delete its archive in "
      "charts/ too") }}
  {{- end }}
{{- end }}

{{- if eq .Values.mode "sidecar" }}
  {{- $defaultKey := (include "sidelock.keyDefaults" . | fromYaml).admin }}
  {{- $keys := include "sidelock.enabledKeys" . | fromYaml }}
  {{- $changesAdminKey := and $keys.admin (not (deepEqual $keys.admin $defaultKey)) }}
  {{- $addsKeys := omit $keys "admin" }}
  {{- if or $changesAdminKey $addsKeys .Values.auth.existingSecret (values .Values.tls | compact) }}
    {{- fail "auth and tls apply only in central mode, because a sidecar's API listens on localhost; remove them" }}
  {{- end }}
{{- end }}
