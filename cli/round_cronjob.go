package cli

import (
	"regexp"
	"strconv"
	"time"
)

// cronJobPodPattern matches the name of a pod that a Kubernetes CronJob has started. It consists of the CronJob's name,
// the scheduled time of the Job in minutes since the Unix epoch, and a random suffix.
var cronJobPodPattern = regexp.MustCompile(`^(.+)-([0-9]{8})-[a-z0-9]{5}$`)

// parseCronJobPod returns the CronJob and the scheduled time in a host name. For a host that is not the pod of a
// scheduled Job, it returns zero values.
func parseCronJobPod(host string) (cronJob string, scheduledAt time.Time) {
	match := cronJobPodPattern.FindStringSubmatch(host)
	if match == nil {
		return "", time.Time{}
	}
	minutes, _ := strconv.ParseInt(match[2], 10, 64) // eight digits always fit
	return match[1], time.Unix(minutes*60, 0)
}

// maxClockLag is how far the time in a pod's name may be ahead of the clock. Beyond that, the digits probably mean something
// else.
const maxClockLag = time.Hour

// startTime returns the time that decides the round. In the pod of a CronJob, that is not before the scheduled time, because
// a machine whose clock lags the control plane's would otherwise choose the previous round, and find it done.
func (r *runCommand) startTime(inv *invocation) time.Time {
	now := time.Now()
	host, _ := inv.host.hostname() // an unknown name has no time
	for _, pod := range []string{host, hostOfOwner(r.Owner)} {
		if _, scheduledAt := parseCronJobPod(pod); scheduledAt.After(now) && scheduledAt.Sub(now) < maxClockLag {
			return scheduledAt
		}
	}
	return now
}

// isRepeatedByCronJob reports whether two hosts are pods that one CronJob has scheduled for successive times within
// the round, which shows that it has another schedule than --once-per. The cluster detects such a repeat only if the
// host name stays the same.
//
// The retries of a Job share its scheduled time, so they are not repeats, however late they start. Nor is a time that
// occurs again after the clocks were set back.
func (r *scheduledRound) isRepeatedByCronJob(firstHost, secondHost string) bool {
	firstCronJob, first := parseCronJobPod(firstHost)
	secondCronJob, second := parseCronJobPod(secondHost)
	wallClock := func(t time.Time) string { return t.In(r.DueAt.Location()).Format(time.DateTime) }
	return firstCronJob != "" && firstCronJob == secondCronJob &&
		!first.Before(r.DueAt) && second.Before(r.NextDueAt) && wallClock(first) < wallClock(second)
}
