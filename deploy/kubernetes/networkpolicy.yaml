# Optional. Only this cluster's nodes may reach port 5626, and only Prometheus may reach port 5627. All other ports of
# their pods are blocked, so first add a rule for your application's ports, unless another policy allows them. The API
# (5625) listens on the pod's loopback interface. Kubelet probes are always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: web-sidelock
spec:
  podSelector:
    matchLabels:
      sidelock-cluster: web
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels:
          sidelock-cluster: web # includes the proxies
    ports:
    - port: 5626
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring # the namespace of your Prometheus
    ports:
    - port: 5627
      protocol: TCP
