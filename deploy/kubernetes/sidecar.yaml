# Beta. This patch adds a voting sidecar without a volume to a Deployment, so a restart of all pods can lose every lock.
# Prefer proxy.yaml. SIDELOCK_BOOTSTRAP_EXPECT must be more than half of the replicas, and the grace period at least 30 s.
spec:
  template:
    metadata:
      labels: {sidelock-cluster: web, sidelock-role: auto}
    spec:
      initContainers:
      - name: sidelock
        image: sidelock:1.0.0
        restartPolicy: Always # a native sidecar, which starts before the application and stops after it
        args: [serve] # no flags, because `sidelock doctor` sees only the variables
        env:
        - {name: SIDELOCK_BOOTSTRAP_EXPECT, value: "3"}
        - {name: SIDELOCK_EPHEMERAL, value: "true"}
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
        lifecycle: {preStop: {exec: {command: [/sidelock, leave]}}}
        startupProbe: {httpGet: {path: "/readyz?fail_open=1", port: 5627}, periodSeconds: 1,
          failureThreshold: 2147483647} # never restarts a waiting node
        readinessProbe: {httpGet: {path: "/readyz?stable=1&fail_open=1", port: 5627}, periodSeconds: 5,
          initialDelaySeconds: 10} # by then, the sidecar can replace a voter
        livenessProbe: {httpGet: {path: /livez, port: 5627}, timeoutSeconds: 5, failureThreshold: 6,
          terminationGracePeriodSeconds: 5}
        resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 512Mi}}
        securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, allowPrivilegeEscalation: false,
          readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
        volumeMounts:
        - {name: sidelock-data, mountPath: /data}
        - {name: sidelock-peer, mountPath: /secret, readOnly: true}
      volumes:
      - {name: sidelock-data, emptyDir: {sizeLimit: 1Gi}}
      - {name: sidelock-peer, secret: {secretName: web-sidelock}}
