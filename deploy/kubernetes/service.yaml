# Sidecars discover each other through this DNS name, which resolves to the address of every pod that may vote.
apiVersion: v1
kind: Service
metadata:
  name: web-sidelock
spec:
  clusterIP: None
  # Sidecars must discover each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    sidelock-cluster: web
    # Excludes the proxies, because every address must respond during bootstrap.
    sidelock-role: auto
  ports:
  - name: peer # naming the port also creates SRV records
    port: 5626
    targetPort: 5626 # numeric: before Kubernetes 1.33, Services cannot resolve named ports of native sidecars
