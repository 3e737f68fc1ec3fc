apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
spec:
  schedule: "30 2 * * *"
  # Kubernetes sometimes starts a job twice. The lock ensures that only one of them does the work.
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 7200 # also bounds the wait if the sidecar cannot find a cluster
      # An evicted pod does not count as a job failure. Exit code 75 means that another job holds the lock and is doing
      # the work, so it is not retried.
      podFailurePolicy:
        rules:
        - action: Ignore
          onPodConditions:
          - {type: DisruptionTarget, status: "True"}
        - action: FailJob
          onExitCodes:
            containerName: nightly
            operator: In
            values: [75]
