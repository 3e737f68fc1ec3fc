# An ordinary Deployment that knows nothing of sidelock. Its process is PID 1, and therefore ignores SIGTERM.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
      - name: web
        image: web:1.0.0
        command: [sleep, "86400"]
        securityContext: {runAsNonRoot: true, runAsUser: 65534, allowPrivilegeEscalation: false,
          capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
