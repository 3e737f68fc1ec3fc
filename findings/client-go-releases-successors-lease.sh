#!/usr/bin/env bash
# Topic: Leader election
# client-go 0.37.2: a leader that was cut off for 20 s releases the lease of its successor.
#
# Expected by most people: a lease of 15 s and a renew deadline of 10 s keep two leaders 5 s apart.
# ReleaseOnCancel makes a stopping leader give up its own lease. It leaves the lease alone if
# another candidate holds it by then.
#
# Observed, with these durations: the leader loses its connection to the API server for 20 s. It
# tries to renew for 10 s, and then waits for its release. The lease expires meanwhile, and a
# successor leads. The connection returns, and the release clears the successor's lease. The old
# leader is told to stop only now. In about a third of the runs the third candidate takes the free
# lease. The successor leads beside it for about 10 s, until its own renew deadline has passed.
# Without ReleaseOnCancel there is never more than one leader.
#
# Source: LeaderElector.tryRelease in leaderelection.go reads the lease, so that its update has the
# current resource version. IsLeader then looks at the record of the last renewal, not at the lease
# just read. Run cancels the context of OnStartedLeading after the release.
set -euo pipefail

version=v0.37.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >release_test.go <<'GO'
package release

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"
)

// server stores one lease. Like an API server, it refuses to update an old version.
type server struct {
	sync.Mutex
	lease v1.Lease
}

// client is one candidate's connection. A request sent after cut arrives at restored.
type client struct {
	*server
	cut, restored time.Time
}

func (c *client) Leases(string) coordination.LeaseInterface { return c }

func (c *client) send(ctx context.Context) error {
	if time.Now().Before(c.cut) {
		return nil
	}
	select {
	case <-time.After(time.Until(c.restored)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *client) Get(ctx context.Context, name string, _ meta.GetOptions) (*v1.Lease, error) {
	if err := c.send(ctx); err != nil {
		return nil, err
	}
	c.Lock()
	defer c.Unlock()
	if c.lease.ResourceVersion == "" {
		return nil, errors.NewNotFound(schema.GroupResource{}, name)
	}
	return c.lease.DeepCopy(), nil
}

func (c *client) Create(ctx context.Context, l *v1.Lease, _ meta.CreateOptions) (*v1.Lease, error) {
	return c.Update(ctx, l, meta.UpdateOptions{})
}

func (c *client) Update(ctx context.Context, l *v1.Lease, _ meta.UpdateOptions) (*v1.Lease, error) {
	if err := c.send(ctx); err != nil {
		return nil, err
	}
	c.Lock()
	defer c.Unlock()
	if l.ResourceVersion != c.lease.ResourceVersion {
		return nil, errors.NewConflict(schema.GroupResource{}, l.Name, nil)
	}
	version, _ := strconv.Atoi(l.ResourceVersion)
	l.DeepCopyInto(&c.lease)
	c.lease.ResourceVersion = strconv.Itoa(version + 1)
	return c.lease.DeepCopy(), nil
}

// outage runs three candidates and cuts off the first leader for 20 s. It returns how long the old
// leader led beside a successor, and how long the two others led at once.
func outage(t *testing.T, release bool) (oldAndNew, bothNew time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(klog.NewContext(t.Context(), klog.Logger{}))
		api := &server{}
		cut := time.Now().Add(29 * time.Second)
		var candidates sync.WaitGroup
		var mu sync.Mutex
		var leads [3]bool
		for i := range leads {
			c := &client{server: api, cut: cut, restored: cut}
			if i == 0 {
				c.restored = cut.Add(20 * time.Second)
			}
			set := func(leading bool) {
				mu.Lock()
				defer mu.Unlock()
				leads[i] = leading
			}
			config := leaderelection.LeaderElectionConfig{
				Lock: &resourcelock.LeaseLock{
					LeaseMeta:  meta.ObjectMeta{Name: "job"},
					Client:     c,
					LockConfig: resourcelock.ResourceLockConfig{Identity: fmt.Sprint("candidate ", i)},
				},
				LeaseDuration:   15 * time.Second,
				RenewDeadline:   10 * time.Second,
				RetryPeriod:     2 * time.Second,
				ReleaseOnCancel: release,
				Callbacks: leaderelection.LeaderCallbacks{
					OnStartedLeading: func(ctx context.Context) {
						set(true)
						<-ctx.Done()
						set(false)
					},
					OnStoppedLeading: func() {},
				},
			}
			candidates.Go(func() { leaderelection.RunOrDie(ctx, config) })
			time.Sleep(100 * time.Millisecond) // the first candidate leads first
		}
		const step = 10 * time.Millisecond
		for range 90 * time.Second / step {
			time.Sleep(step)
			mu.Lock()
			if leads[0] && (leads[1] || leads[2]) {
				oldAndNew += step
			}
			if leads[1] && leads[2] {
				bothNew += step
			}
			mu.Unlock()
		}
		cancel()
		candidates.Wait()
	})
	return oldAndNew, bothNew
}

func TestRelease(t *testing.T) {
	for _, release := range []bool{false, true} {
		var oldAndNew, bothNew int
		var longest time.Duration
		for range 100 {
			first, second := outage(t, release)
			if first > 0 {
				oldAndNew++
			}
			if second > 0 {
				bothNew++
			}
			longest = max(longest, second)
		}
		fmt.Printf("ReleaseOnCancel %v, 100 outages: the old leader led beside its successor in %d,\n"+
			"  two successors led at once in %d, for up to %v\n", release, oldAndNew, bothNew, longest)
		if release != (oldAndNew > 80) || release != (longest > 5*time.Second) {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init release >/dev/null 2>&1
go get "k8s.io/client-go@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go mod vendor
# The generated clients and types take minutes to compile. The election needs one interface and one
# constant of them. leaderelection.go and leaselock.go stay as they are.
(
  rm vendor/k8s.io/api/core/v1/*.go
  printf 'package v1\n\nconst EventTypeNormal = "Normal"\n' >vendor/k8s.io/api/core/v1/types.go
  cd vendor/k8s.io/client-go
  rm tools/leaderelection/leasecandidate.go kubernetes/typed/coordination/v1/*.go
  cat >kubernetes/typed/coordination/v1/lease.go <<'GO'
package v1

import (
	"context"

	v1 "k8s.io/api/coordination/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type LeasesGetter interface {
	Leases(namespace string) LeaseInterface
}

type LeaseInterface interface {
	Get(context.Context, string, meta.GetOptions) (*v1.Lease, error)
	Create(context.Context, *v1.Lease, meta.CreateOptions) (*v1.Lease, error)
	Update(context.Context, *v1.Lease, meta.UpdateOptions) (*v1.Lease, error)
}
GO
  sed -i -e '/^\/\/ new will create/,$d' \
    -e '/"fmt"$\|"time"$\|clientset \|corev1 \|restclient \|coordinationv1 /d' \
    tools/leaderelection/resourcelock/interface.go
)
echo "client-go $version"
go test -vet=off -count=1 -v -run TestRelease . | grep -v '^==='
