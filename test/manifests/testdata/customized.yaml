# An application with settings that a patch must keep.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  minReadySeconds: 45
  strategy: {rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 300
      securityContext: {runAsUser: 0, fsGroup: 2000}
      initContainers: [{name: migrate, image: "web:2.3.4"}]
      containers: [{name: web, image: "web:2.3.4", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, emptyDir: {}}]
