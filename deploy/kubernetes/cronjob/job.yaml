# This patch defines the job's container and configures its sidecar.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
spec:
  jobTemplate:
    spec:
      template:
        metadata:
          labels:
            app.kubernetes.io/name: nightly
            sidelock-cluster: web
            sidelock-role: proxy
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          initContainers:
          - name: sidelock
            env:
            - {name: SIDELOCK_ROLE, value: proxy}
            # Leave the cluster on exit instead of being reported as missing for 15 minutes.
            - {name: SIDELOCK_EPHEMERAL, value: "true"}
          containers:
          - name: nightly
            # Your job's image. It must contain sidelock: `COPY --from=sidelock:1.0.0 /sidelock /usr/local/bin/`
            image: nightly:1.0.0
            # If the lock is lost, the job is stopped before another job can acquire it. A replacement pod waits until
            # the old pod releases the lock or its lease expires. --max-attempts is backoffLimit plus one.
            command: [sidelock, run, nightly, --once-per, "CRON_TZ=Etc/UTC 30 2 * * *", --max-attempts, "3", --timeout, 1h, --]
            args: [sh, -c, 'echo "token $FENCING_TOKEN"']
            securityContext:
              runAsNonRoot: true
              runAsUser: 65534
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: {drop: [ALL]}
              seccompProfile: {type: RuntimeDefault}
            resources:
              requests: {cpu: 10m, memory: 32Mi}
              limits: {memory: 128Mi}
