apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: web-sidelock
spec:
  selector:
    matchLabels:
      sidelock-cluster: web
  podMetricsEndpoints:
  - port: ops
    path: /metrics
    interval: 15s
