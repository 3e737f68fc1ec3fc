package compat

import (
	"context"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/elector"
)

// RunOnLeader runs job every second until ctx is done, on whichever instance leads the election "reports". The job
// must take less time than the grace period, so that it never runs on two machines concurrently.
func RunOnLeader(ctx context.Context, c *client.Client, job func()) error {
	leader, err := elector.Start(c, "reports", "", client.HoldOptions{
		TTL:   5 * time.Second, // until another program leads if this machine fails
		Grace: time.Second,
	})
	if err != nil {
		return err
	}
	defer func() { _ = leader.Release(context.Background()) }() // after the Shutdown, which waits for the jobs

	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(leader))
	if err != nil {
		return err
	}
	defer func() { _ = scheduler.Shutdown() }()

	_, err = scheduler.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(job))
	if err != nil {
		return err
	}
	scheduler.Start()
	<-ctx.Done()
	return nil
}

// JobLocker is a gocron.Locker for jobs that start on whole minutes, like those of gocron.CronJob. It uses the current
// minute as the lock's round, and each round runs only once. A scheduler with a slow clock therefore cannot run a job a
// second time.
type JobLocker struct{ Client *client.Client }

// Lock acquires the lock for a job. It returns an error if another scheduler is running the job or has already run it
// for this minute.
func (l JobLocker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	minute := time.Now().Round(time.Minute).UTC().Format(time.RFC3339)
	lock, err := l.Client.TryLock(ctx, "jobs."+job, client.LockOptions{Round: client.RoundOptions{Name: minute}})
	if err != nil {
		return nil, err
	}
	return jobLock{lock}, nil
}

type jobLock struct{ lock *client.Lock }

// Unlock releases the lock, even if ctx is done. It cannot report a failed job, because gocron does not pass on the
// job's result.
func (l jobLock) Unlock(ctx context.Context) error { return l.lock.ReleaseWithExitCode(ctx, 0) }
