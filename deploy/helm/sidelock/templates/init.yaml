{{- /*
The record that the cluster has been initialized. Like the generated Secrets, it is a hook that is rendered only when it
has to be written, so a rollback does not repeat it, and an uninstallation keeps it. At a first installation, it holds
the time until which the voters may create the cluster. Argo CD would run the hook at every sync, so it gets none.

No later hook withdraws the permit. Helm skips a hook only by failing the release, so one that followed a wait for the
cluster would either fail a late installation or strand it without a permit.
*/}}
{{- $name := include "sidelock.initRecordName" . }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if and $record (not (include "sidelock.isFromChart" (list . $record))) }}
  {{- fail (printf "the ConfigMap %s is not from this chart; rename it, or set fullnameOverride" $name) }}
{{- end }}
{{- $permitsInit := include "sidelock.permitsInit" . }}
{{- if or $permitsInit (and (not $record) (include "sidelock.connected" .)) }}
{{ include "sidelock.unmanagedObject" (list . "ConfigMap" $name) }}
data:
  {{- /* A node ignores a time that is more than an hour ahead, so this allows for a wrong clock in both directions. */}}
  permit: {{ if $permitsInit }}{{ dateInZone "2006-01-02T15:04:05Z" (dateModify "30m" now) "UTC" | quote }}{{ else }}""{{ end }}
{{- end }}
