# A three-voter cluster tolerates the loss of one voter, so node drains must evict pods one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web-sidelock
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      sidelock-cluster: web
      sidelock-role: auto
