package compat

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// newJobLocker returns a JobLocker with its own client of n.
func newJobLocker(t *testing.T, n *testcluster.Node) JobLocker {
	t.Helper()
	c, err := client.New("http://" + n.API)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return JobLocker{c}
}

// TestJobLocker_SlowClock_JobRunsOnce simulates a second scheduler whose clock reaches the job's start time after the
// first scheduler has finished the job.
func TestJobLocker_SlowClock_JobRunsOnce(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	outcomes := make(chan error, 10)
	schedule := func(job string) error {
		scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(newJobLocker(t, n)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = scheduler.NewJob(
			gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()),
			gocron.NewTask(func() { outcomes <- nil }),
			gocron.WithName(job),
			gocron.WithEventListeners(gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) { outcomes <- err })),
		)
		if err != nil {
			t.Fatal(err)
		}
		scheduler.Start()
		defer func() { _ = scheduler.Shutdown() }() // waits for the release of the lock
		return <-outcomes
	}
	runInSameMinute(t, func(job string) error {
		if err := schedule(job); err != nil {
			return err
		}
		if err := schedule(job); !errors.Is(err, client.ErrRoundDone) {
			return fmt.Errorf("the second scheduler got %v", err)
		}
		return nil
	})
}

// runInSameMinute calls f and fails the test if f returns an error. If the minute that names the round changes during
// the call, it discards the result and calls f again with a new job name.
func runInSameMinute(t *testing.T, f func(job string) error) {
	t.Helper()
	for try := 0; ; try++ {
		began := time.Now().Round(time.Minute)
		err := f(fmt.Sprint("report", try))
		if time.Now().Round(time.Minute).Equal(began) {
			if err != nil {
				t.Error(err)
			}
			return
		}
	}
}

func TestJobLocker_ContextCanceled_UnlockReleases(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	first, second := newJobLocker(t, n), newJobLocker(t, n)
	runInSameMinute(t, func(job string) error {
		lock, err := first.Lock(t.Context(), job)
		if err != nil {
			return err
		}
		if _, err := second.Lock(t.Context(), job); !errors.Is(err, client.ErrHeld) {
			return fmt.Errorf("while another scheduler works: %v", err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := lock.Unlock(canceled); err != nil {
			return err
		}
		if _, err := second.Lock(t.Context(), job); !errors.Is(err, client.ErrRoundDone) {
			return fmt.Errorf("after the release: %v", err)
		}
		return nil
	})
}
