# A typical leader-elector container with its image and command replaced. It queries the sidecar in its pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  template:
    spec:
      containers:
      - name: leader-elector
        image: sidelock:1.0.0 # replaces leader-elector:0.5
        command: [/sidelock, kubernetes-elector]
        args:
        - --election=example
        - --http=0.0.0.0:4040
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
