# The data is deleted with the pod, so the sidecar leaves the cluster on shutdown and is removed soon after a crash.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  template:
    spec:
      initContainers:
      - name: sidelock
        env:
        - {name: SIDELOCK_EPHEMERAL, value: "true"}
