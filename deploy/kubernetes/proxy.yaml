# This patch adds a sidecar that never votes to a Deployment or a StatefulSet. It joins the cluster of voters.yaml.
spec:
  template:
    metadata:
      labels: {sidelock-cluster: web, sidelock-role: proxy}
    spec:
      initContainers:
      - name: sidelock
        image: sidelock:1.0.0
        restartPolicy: Always # a native sidecar, which starts before the application and stops after it
        args: [serve, --role=proxy, --ephemeral, --drain-timeout=0s, --cluster-name=web-sidelock,
          "--join=dns:web-sidelock:5626", "--peer-addr=:5626", --peer-secret-file=/secret/peer.secret]
        env:
        - {name: SIDELOCK_NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: SIDELOCK_PEER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: SIDELOCK_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
        - {name: GOMEMLIMIT, value: 358MiB}
        ports: [{name: sidelock-ops, containerPort: 5627}]
        startupProbe: {httpGet: {path: "/readyz?fail_open=1", port: 5627}, periodSeconds: 1, failureThreshold: 3600}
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
