#!/usr/bin/env bash
# Topic: Kubernetes tooling
# controller-runtime 0.25.3: an event cancels the wake-up that was planned for later.
#
# Expected by most people: AddAfter, or RequeueAfter in the result of Reconcile, wakes a controller
# after that time. Events in between wake it as well, and take nothing away. The queue of client-go
# does that, and its documentation says so without exception.
#
# Observed: the queue that controller-runtime uses by default moves the planned wake-up forward to
# the event, so there is only one. A controller plans to look at a Lease when it expires. The Lease
# gets an event before, for example a new label. The controller sees a valid lease and has nothing
# to do. Nothing wakes it when the lease expires, so it never replaces the dead holder.
#
# Source: lockedAddWithOpts in pkg/controller/priorityqueue/priorityqueue.go keeps one time for each
# item, the earliest. So each run of Reconcile has to return RequeueAfter again, also if nothing has
# changed. UsePriorityQueue: false brings back the queue of client-go.
set -euo pipefail

version=v0.25.3
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >queue_test.go <<'GO'
package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
)

type queue = workqueue.TypedRateLimitingInterface[string]

func clientGo() queue {
	limiter := workqueue.DefaultTypedControllerRateLimiter[string]()
	return workqueue.NewTypedRateLimitingQueue(limiter)
}

func controllerRuntime() queue { return priorityqueue.New[string]("leases") }

// wakeUps plans a wake-up after 15 s, and returns when a worker wakes within a minute. With event,
// the item also gets an event after 5 s.
func wakeUps(t *testing.T, newQueue func() queue, event bool) (times []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		q := newQueue()
		q.AddAfter("lease", 15*time.Second)
		if event {
			time.AfterFunc(5*time.Second, func() { q.Add("lease") })
		}
		time.AfterFunc(time.Minute, q.ShutDown)
		for {
			item, shutdown := q.Get()
			if shutdown {
				break
			}
			times = append(times, time.Since(start).Round(time.Second))
			q.Done(item)
		}
		time.Sleep(time.Minute) // its goroutines end
	})
	return times
}

func TestQueue(t *testing.T) {
	planned, early := 15*time.Second, 5*time.Second
	for _, test := range []struct {
		name  string
		queue func() queue
		event bool
		want  []time.Duration
	}{
		{"client-go, no event", clientGo, false, []time.Duration{planned}},
		{"client-go, event after 5 s", clientGo, true, []time.Duration{early, planned}},
		{"controller-runtime, no event", controllerRuntime, false, []time.Duration{planned}},
		{"controller-runtime, event after 5 s", controllerRuntime, true, []time.Duration{early}},
	} {
		times := wakeUps(t, test.queue, test.event)
		fmt.Printf("%s: the worker wakes after %v\n", test.name, times)
		if !slices.Equal(times, test.want) {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init queue >/dev/null 2>&1
go get "sigs.k8s.io/controller-runtime@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go mod vendor
# This file only adds metrics of leader elections. Its imports take minutes to compile.
rm vendor/sigs.k8s.io/controller-runtime/pkg/metrics/leaderelection.go
echo "controller-runtime $version"
go test -vet=off -count=1 -v -run TestQueue . | grep -v '^==='
