# This patch spreads the pods of a Deployment, and excludes the sidecar from service meshes and volume backups. It
# replaces annotations and constraints that have the same keys, so merge yours into it first.
spec:
  template:
    metadata:
      # A mesh's proxy may start after the sidecar, which could not reach its peers until then. They already use TLS.
      annotations:
        traffic.sidecar.istio.io/excludeInboundPorts: "5626,5627"
        traffic.sidecar.istio.io/excludeOutboundPorts: "5626"
        config.linkerd.io/skip-inbound-ports: "5626,5627"
        config.linkerd.io/skip-outbound-ports: "5626"
        backup.velero.io/backup-volumes-excludes: sidelock-data # a data directory must never be restored
    spec:
      # During a rollout, only the new pods count. Otherwise two of them could land on the same machine.
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {sidelock-cluster: web}}
        matchLabelKeys: [pod-template-hash]
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {sidelock-cluster: web}}
        matchLabelKeys: [pod-template-hash]
