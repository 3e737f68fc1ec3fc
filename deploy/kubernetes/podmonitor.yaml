# Optional. It requires the Prometheus Operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: web-sidelock
spec:
  selector:
    matchLabels:
      sidelock-cluster: web
  podMetricsEndpoints:
  - port: sidelock-ops
    path: /metrics
    interval: 15s
