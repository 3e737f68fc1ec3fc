# A job that uses an application's sidelock cluster. Apply ../statefulset or ../deployment first, in the same namespace.
# In an overlay with namePrefix, list both directories. The job's sidecar is a proxy: it runs only as long as the job
# and never votes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- cronjob.yaml
components:
- ../sidecar
patches:
- target: {kind: PodTemplate} # already copied; keeping it would conflict with other directories in an overlay
  patch: '{$patch: delete, apiVersion: v1, kind: PodTemplate, metadata: {name: sidelock}}'
- target: {kind: CronJob}
  path: job.yaml
