# This overlay suits most applications and needs no volumes. If all pods stop at the same time, all locks are lost. Use
# ../statefulset to preserve them.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../base
- deployment.yaml
components:
- ../sidecar
- ../application
# - ../monitoring # needs the Prometheus operator
patches:
- target: {kind: PodTemplate} # already copied; keeping it would conflict with other directories in an overlay
  patch: '{$patch: delete, apiVersion: v1, kind: PodTemplate, metadata: {name: sidelock}}'
- target: {kind: Deployment}
  path: ephemeral.yaml
