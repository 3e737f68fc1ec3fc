#!/usr/bin/env bash
# Topic: Leader election
# client-go 0.37.2: a paused leader reads that it has a successor, and leads for 10 s more.
#
# Expected by most people: a leader stops when it reads that another candidate holds the lease. So
# two lead only until the old one wakes and asks.
#
# Observed, with the durations of Kubernetes' own programs: a leader is paused until its lease has
# expired, and another candidate takes the lease. The old leader wakes, and reads the name of its
# successor within 2 s. The context of OnStartedLeading ends 10 s after that.
#
# Source: LeaderElector.renew in leaderelection.go treats another holder like a request that failed,
# and tries again until RenewDeadline has passed.
#
# The callback OnNewLeader comes after that time too.
#
# Instead: ask LeaderElector.IsLeader before each step of the work. It knows the successor at once.
# Work that two leaders must not do needs a fencing token in any case.
set -euo pipefail

version=v0.37.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >paused_test.go <<'GO'
package paused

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

func (s *server) Leases(string) coordination.LeaseInterface { return s }

func (s *server) Get(_ context.Context, name string, _ meta.GetOptions) (*v1.Lease, error) {
	s.Lock()
	defer s.Unlock()
	if s.lease.ResourceVersion == "" {
		return nil, errors.NewNotFound(schema.GroupResource{}, name)
	}
	return s.lease.DeepCopy(), nil
}

func (s *server) Create(ctx context.Context, l *v1.Lease, _ meta.CreateOptions) (*v1.Lease, error) {
	return s.Update(ctx, l, meta.UpdateOptions{})
}

func (s *server) Update(_ context.Context, l *v1.Lease, _ meta.UpdateOptions) (*v1.Lease, error) {
	s.Lock()
	defer s.Unlock()
	if l.ResourceVersion != s.lease.ResourceVersion {
		return nil, errors.NewConflict(schema.GroupResource{}, l.Name, nil)
	}
	version, _ := strconv.Atoi(l.ResourceVersion)
	l.DeepCopyInto(&s.lease)
	s.lease.ResourceVersion = strconv.Itoa(version + 1)
	return s.lease.DeepCopy(), nil
}

// succeed gives the lease to another candidate, as happens while its holder is paused.
func (s *server) succeed(t *testing.T) {
	l, err := s.Get(t.Context(), "job", meta.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	successor, now := "successor", meta.NowMicro()
	l.Spec.HolderIdentity, l.Spec.AcquireTime, l.Spec.RenewTime = &successor, &now, &now
	if _, err := s.Update(t.Context(), l, meta.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func TestPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &server{}
		var woke time.Time
		var knows, stops time.Duration
		elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta:  meta.ObjectMeta{Name: "job"},
				Client:     api,
				LockConfig: resourcelock.ResourceLockConfig{Identity: "old leader"},
			},
			LeaseDuration: 15 * time.Second,
			RenewDeadline: 10 * time.Second,
			RetryPeriod:   2 * time.Second,
			Callbacks: leaderelection.LeaderCallbacks{
				OnStartedLeading: func(ctx context.Context) {
					<-ctx.Done()
					stops = time.Since(woke)
				},
				OnStoppedLeading: func() {},
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		go elector.Run(klog.NewContext(t.Context(), klog.Logger{}))
		time.Sleep(29 * time.Second)
		woke = time.Now()
		api.succeed(t)
		for elector.IsLeader() {
			time.Sleep(10 * time.Millisecond)
		}
		knows = time.Since(woke)
		time.Sleep(20 * time.Second)
		synctest.Wait()
		fmt.Printf("the old leader woke, read the name of its successor after %.1f s, and stopped after %.1f s\n",
			knows.Seconds(), stops.Seconds())
		if knows == 0 || stops < knows+5*time.Second {
			t.Error("the behaviour has changed")
		}
	})
}
GO
go mod init paused >/dev/null 2>&1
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
go test -vet=off -count=1 -v -run TestPaused . | grep -v '^==='
