#!/usr/bin/env bash
# Topic: Leader election
# gocron 2.23.2: a scheduler with an elector never asks its locker.
#
# Expected by most people: WithDistributedElector and WithDistributedLocker add up. The elector
# decides which instance runs jobs. While leadership moves, two instances can both take themselves
# for the leader, and the locker still lets only one of them run a job.
#
# Observed: with both options the locker gets no call, and a job runs on both instances at once. The
# same holds for the locker of a single job, WithDistributedJobLocker. There is no error or warning.
#
# Source: executor.runJob in executor.go looks at the lockers only if there is no elector. To have
# both, take the lock inside the job.
set -euo pipefail

version=v2.23.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >elector_test.go <<'GO'
package elector

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// elector is that of an instance which takes itself for the leader.
type elector struct{}

func (elector) IsLeader(context.Context) error { return nil }

// locker is one lock for all instances. It counts how often they ask for it.
type locker struct {
	mu    sync.Mutex
	calls atomic.Int64
}

func (l *locker) Lock(context.Context, string) (gocron.Lock, error) {
	l.calls.Add(1)
	if !l.mu.TryLock() {
		return nil, errors.New("held by another instance")
	}
	return l, nil
}

func (l *locker) Unlock(context.Context) error {
	l.mu.Unlock()
	return nil
}

// run starts two instances with the same job, and returns how often the job ran.
func run(t *testing.T, options []gocron.SchedulerOption, jobOptions []gocron.JobOption) int64 {
	var runs atomic.Int64
	job := func() {
		runs.Add(1)
		time.Sleep(time.Second)
	}
	synctest.Test(t, func(t *testing.T) {
		at := gocron.OneTimeJobStartDateTime(time.Now().Add(time.Minute))
		for range 2 {
			s, err := gocron.NewScheduler(options...)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Shutdown()
			if _, err := s.NewJob(gocron.OneTimeJob(at), gocron.NewTask(job), jobOptions...); err != nil {
				t.Fatal(err)
			}
			s.Start()
		}
		time.Sleep(2 * time.Minute)
	})
	return runs.Load()
}

func TestElector(t *testing.T) {
	var l locker
	withLocker := gocron.WithDistributedLocker(&l)
	withElector := gocron.WithDistributedElector(elector{})
	jobLocker := []gocron.JobOption{gocron.WithDistributedJobLocker(&l)}
	for _, test := range []struct {
		name        string
		options     []gocron.SchedulerOption
		jobOptions  []gocron.JobOption
		runs, calls int64
	}{
		{"locker", []gocron.SchedulerOption{withLocker}, nil, 1, 2},
		{"locker and elector", []gocron.SchedulerOption{withLocker, withElector}, nil, 2, 0},
		{"job locker and elector", []gocron.SchedulerOption{withElector}, jobLocker, 2, 0},
	} {
		runs := run(t, test.options, test.jobOptions)
		calls := l.calls.Swap(0)
		fmt.Printf("%s: runs of the job %d, calls of the locker %d\n", test.name, runs, calls)
		if runs != test.runs || calls != test.calls {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init elector >/dev/null 2>&1
go get "github.com/go-co-op/gocron/v2@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "gocron $version"
go test -vet=off -count=1 -v -run TestElector . | grep -v '^==='
