# A placeholder for your application's image. This example needs a shell and the sidelock binary.
image: web:1.0.0
replicaCount: 3
podAnnotations: {}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}

sidelock:
  mode: sidecar
  # Voting pods need exactly one budget, and this chart has none of its own.
  podDisruptionBudget: {enabled: true}
