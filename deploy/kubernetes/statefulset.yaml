# An application's StatefulSet whose sidecars vote and have volumes. It needs service.yaml. This is an example to copy
# from, because a patch would replace the application's own volume claim templates. On empty volumes, the pods wait
# for `sidelock init`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: web
spec:
  replicas: 3
  serviceName: web-sidelock
  podManagementPolicy: Parallel # the first pod cannot become ready until the others are running
  # Do not set minReadySeconds. An update would stop all pods together if they have been ready for less than that.
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web, sidelock-cluster: web, sidelock-role: auto}
      annotations:
        traffic.sidecar.istio.io/excludeInboundPorts: "5626,5627"
        traffic.sidecar.istio.io/excludeOutboundPorts: "5626"
        config.linkerd.io/skip-inbound-ports: "5626,5627"
        config.linkerd.io/skip-outbound-ports: "5626"
        backup.velero.io/backup-volumes-excludes: sidelock-data # a data directory must never be restored
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch} # any GID makes the volume writable
      containers:
      - name: web
        image: web:1.0.0 # your application; give it a readiness probe, so that a crashing version stalls the update
        securityContext: {runAsNonRoot: true, runAsUser: 65534, allowPrivilegeEscalation: false,
          capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
      initContainers:
      - name: sidelock
        image: sidelock:1.0.0
        restartPolicy: Always # a native sidecar, which starts before the application and stops after it
        args: [serve] # no flags, because `sidelock doctor` sees only the variables
        env:
        - {name: SIDELOCK_BOOTSTRAP_EXPECT, value: "3"}
        - {name: SIDELOCK_DRAIN_TIMEOUT, value: 0s}
        - {name: SIDELOCK_CLUSTER_NAME, value: web-sidelock}
        - {name: SIDELOCK_JOIN, value: "dns:web-sidelock:5626"}
        - {name: SIDELOCK_PEER_ADDR, value: ":5626"}
        - {name: SIDELOCK_PEER_SECRET_FILE, value: /secret/peer.secret}
        - {name: SIDELOCK_NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: SIDELOCK_PEER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: SIDELOCK_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
        - {name: GOMEMLIMIT, value: 358MiB}
        ports: [{name: sidelock-ops, containerPort: 5627}]
        startupProbe: {httpGet: {path: /readyz, port: 5627}, periodSeconds: 1,
          failureThreshold: 2147483647} # never restarts a waiting node
        readinessProbe: {httpGet: {path: "/readyz?stable=1", port: 5627}, periodSeconds: 5,
          initialDelaySeconds: 10} # pauses a rollout, so that the cluster can stabilize
        livenessProbe: {httpGet: {path: /livez, port: 5627}, timeoutSeconds: 5, failureThreshold: 6,
          terminationGracePeriodSeconds: 5}
        resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 512Mi}}
        securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, allowPrivilegeEscalation: false,
          readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
        volumeMounts:
        - {name: sidelock-data, mountPath: /data}
        - {name: sidelock-peer, mountPath: /secret, readOnly: true}
      volumes:
      - {name: sidelock-peer, secret: {secretName: web-sidelock, defaultMode: 0440}}
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: web}}
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: web}}
  volumeClaimTemplates:
  - metadata:
      name: sidelock-data
      labels: {sidelock-cluster: web, velero.io/exclude-from-backup: "true"}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 1Gi}} # use a disk with fast fsync: every write waits for it
