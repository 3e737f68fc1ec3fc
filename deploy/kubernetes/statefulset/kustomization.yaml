# An application whose sidecars have persistent volumes, so locks survive a restart of all pods. Update it only while
# all pods are ready; see docs/operations/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../base
- statefulset.yaml
components:
- ../sidecar
- ../application
# - ../monitoring # needs the Prometheus operator
patches:
- target: {kind: PodTemplate} # already copied; keeping it would conflict with other directories in an overlay
  patch: '{$patch: delete, apiVersion: v1, kind: PodTemplate, metadata: {name: sidelock}}'
