{{/*
Fails if the chart would generate a secret without knowing whether one exists. Takes a list of the context and the
values that would avoid it.
*/}}
{{- define "sidelock.checkCanGenerate" -}}
{{- $ := first . }}
{{- if and (last .) (not $.Values.generateSecretsOffline) (not (include "sidelock.connected" $)) }}
  {{- fail (print "cannot generate secrets without a connection to Kubernetes (helm template, Argo CD, "
    "--dry-run=client), because every run would replace them and disconnect the running pods. Provide your own with "
    (join ", " (last .)) ". To only preview the manifests, set generateSecretsOffline=true") }}
{{- end }}
{{- end }}

{{/*
The header of a Secret that Helm creates but does not manage. Because it is a hook, a rollback does not undo its
rotation, and an uninstallation keeps it along with the volumes. Helm replaces a hook that it finds in the output, so
render it only if it is missing or outdated. Takes a list of the context and the name, and ends with the annotations.
*/}}
{{- define "sidelock.unmanagedSecret" -}}
{{- $ := first . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ last . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sidelock.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
{{- end }}
