apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
spec:
  # Repeat both of these in --once-per, in job.yaml. Without timeZone, the zone is that of the controller manager.
  schedule: "30 2 * * *"
  timeZone: Etc/UTC
  # Kubernetes sometimes starts a job twice. --once-per ensures that only one of them does the work.
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 7200 # also bounds the wait if the sidecar cannot find a cluster
      # An evicted pod does not count as a job failure. Exit code 75 means that the round has no attempts left, or
      # that another job still holds the lock, so it is not retried.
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
