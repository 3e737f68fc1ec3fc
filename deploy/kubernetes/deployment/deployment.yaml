apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  # Start a new pod before stopping an old one, so that the new pod can replace the old one as a voter.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  minReadySeconds: 10 # by then the new pod is a non-voter that can be promoted
  selector:
    matchLabels:
      app.kubernetes.io/name: web
