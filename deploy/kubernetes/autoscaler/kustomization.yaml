# Like ../deployment, but an autoscaler controls the replica count. If the Deployment already exists, transfer ownership
# of the replicas field first; see docs/operations/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../deployment
- autoscaler.yaml
patches:
- target: {kind: Deployment, name: web}
  patch: |
    - {op: remove, path: /spec/replicas}
