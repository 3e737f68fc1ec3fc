# The sidecar container and its volumes. Kustomize copies them into the workloads, and does not apply this object.
apiVersion: v1
kind: PodTemplate
metadata:
  name: sidelock
  annotations:
    config.kubernetes.io/local-config: "true"
template:
  spec:
    # An init container with restartPolicy Always is a native sidecar (Kubernetes 1.29): it starts before the
    # application, stops after it, and does not keep a Job running.
    initContainers:
    - name: sidelock
      image: sidelock
      args: [serve]
      restartPolicy: Always
      env:
      - name: SIDELOCK_NODE
        valueFrom: {fieldRef: {fieldPath: metadata.name}}
      # This is the zone of the Kubernetes node. Pods do not have this label before Kubernetes 1.35; without it, each
      # sidecar is treated as a separate zone.
      - name: SIDELOCK_ZONE
        valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
      # Use a subdirectory of the volume, so that the data directory can be renamed.
      - name: SIDELOCK_DATA_DIR
        value: /var/lib/sidelock/node
      - name: SIDELOCK_PEER_ADDR
        value: :5626
      - name: SIDELOCK_PEER_ADVERTISE
        valueFrom: {fieldRef: {fieldPath: status.podIP}}
      - name: SIDELOCK_PEER_SECRET_FILE
        value: /etc/sidelock/peer/peer.secret
      - name: SIDELOCK_OPS_ADDR
        value: :5627
      # The headless Service. Its name is also the cluster name, so sidecars of another cluster are rejected even if
      # they have the same secret. names.yaml updates it in overlays that use namePrefix.
      - name: SERVICE
        value: web-sidelock
      - name: SIDELOCK_CLUSTER_NAME
        value: $(SERVICE)
      - name: SIDELOCK_JOIN
        value: dns:$(SERVICE):5626
      # Must be more than half of the initial replica count. Do not change it when you scale.
      - name: SIDELOCK_BOOTSTRAP_EXPECT
        value: "3"
      # Set this to "existing" after a recovery; see docs/operations/kubernetes.md.
      - name: SIDELOCK_CLUSTER_STATE
        value: new
      # This can be short because the application has already exited. Locks that it did not release expire after their
      # TTL.
      - name: SIDELOCK_DRAIN_TIMEOUT
        value: 5s
      - name: SIDELOCK_LOG_FORMAT
        value: json
      - name: GOMEMLIMIT # collect garbage before reaching the memory limit below
        value: 358MiB
      ports:
      - {name: peer, containerPort: 5626}
      - {name: ops, containerPort: 5627}
      # The application starts as soon as the sidecar can grant locks. The initial bootstrap can take a long time, so
      # the kubelet waits for up to an hour.
      startupProbe:
        httpGet: {path: /readyz, port: ops}
        periodSeconds: 1
        failureThreshold: 3600
      # During a rolling update, this probe waits up to a minute for a voter that the update has stopped. After that the
      # pod stays ready, so that a lock outage does not take the application out of service.
      readinessProbe:
        httpGet: {path: "/readyz?stable=1", port: ops}
        periodSeconds: 5
      livenessProbe:
        httpGet: {path: /livez, port: ops}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
        terminationGracePeriodSeconds: 5 # a hung sidecar will not shut down gracefully
      resources:
        requests:
          cpu: 100m # an idle sidecar uses 20m, the Raft leader 50m
          memory: 64Mi
        # This covers the default cluster limits. Do not set a CPU limit: a throttled sidecar misses heartbeats.
        limits:
          memory: 512Mi
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
        seccompProfile: {type: RuntimeDefault}
      volumeMounts:
      - {name: sidelock-data, mountPath: /var/lib/sidelock}
      - {name: sidelock-peer, mountPath: /etc/sidelock/peer, readOnly: true} # without subPath, which would prevent updates
    volumes:
    - name: sidelock-peer
      secret:
        secretName: sidelock-peer
        defaultMode: 0440 # readable by root and fsGroup
    - name: sidelock-data # a StatefulSet replaces it with its volume claim
      emptyDir:
        sizeLimit: 1Gi
    # Prefer different zones and machines, but always schedule the pod. During a Deployment rollout, count only the new
    # pods; otherwise the old pods skew the spread and two new pods can land on the same machine.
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
