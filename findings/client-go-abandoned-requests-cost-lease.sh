#!/usr/bin/env bash
# Topic: Leader election
# client-go 0.37.2: requests that nobody waits for any more cost a leader its lease.
#
# Expected by most people: a request whose context is cancelled no longer delays the others. The
# client sends at most 5 requests a second. If a request stops waiting, the next one takes its
# place.
#
# Observed: a web service asks the API server for each of its visitors, and one of its replicas is
# the leader. 600 visitors come at once, and leave after 2 s. Then only the leader has requests, one
# every 2 s. The client still does not send them, because the next request would wait for almost two
# minutes. 12 s after the visitors came, the leader loses its lease.
#
# Source: Wait in golang.org/x/time/rate reserves a time for each request. After a cancellation,
# CancelAt does not give that time back if others have reserved later ones. A renewal has a
# deadline, so Wait refuses it at once. Give the requests a context with a timeout: then Wait also
# refuses those that would be too late, and reserves nothing for them. Give the election a client
# with a rest.Config of its own.
set -euo pipefail

version=v0.37.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >lease_test.go <<'GO'
package finding

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/coordination/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"
)

// server is an API server with one lease. It answers at once.
type server struct {
	sync.Mutex
	lease []byte
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	s.Lock()
	defer s.Unlock()
	if r.Method == http.MethodPut {
		s.lease, _ = io.ReadAll(r.Body)
	}
	return &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"Content-Type": {"application/json"}},
		Body:       io.NopCloser(bytes.NewReader(s.lease)),
		Request:    r,
	}, nil
}

// client has the requests of a clientset that the election needs.
type client struct{ rest.Interface }

func (c client) Leases(string) coordination.LeaseInterface { return c }

func (c client) Get(ctx context.Context, _ string, _ meta.GetOptions) (*v1.Lease, error) {
	l := &v1.Lease{}
	return l, c.Interface.Get().Resource("leases").Name("job").Do(ctx).Into(l)
}

func (c client) Create(ctx context.Context, l *v1.Lease, _ meta.CreateOptions) (*v1.Lease, error) {
	return l, c.Post().Resource("leases").Body(l).Do(ctx).Into(l)
}

func (c client) Update(ctx context.Context, l *v1.Lease, _ meta.UpdateOptions) (*v1.Lease, error) {
	return l, c.Put().Resource("leases").Name("job").Body(l).Do(ctx).Into(l)
}

// withCancel returns the context of a visitor, and the function that the visitor calls to leave.
type withCancel func(context.Context) (context.Context, context.CancelFunc)

// lead runs a leader for an hour. After a minute, 600 visitors come, and leave after 2 s. lead
// returns how long the leader has the lease after they came.
func lead(t *testing.T, visit withCancel) (d time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		scheme := runtime.NewScheme()
		if err := v1.AddToScheme(scheme); err != nil {
			t.Fatal(err)
		}
		api := &server{}
		api.lease, _ = json.Marshal(&v1.Lease{
			TypeMeta: meta.TypeMeta{Kind: "Lease", APIVersion: "coordination.k8s.io/v1"},
		})
		config := &rest.Config{Host: "http://api", APIPath: "/apis", Transport: api}
		config.GroupVersion = &v1.SchemeGroupVersion
		config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
		restClient, err := rest.RESTClientFor(config)
		if err != nil {
			t.Fatal(err)
		}
		c := client{restClient}
		ctx, cancel := context.WithTimeout(klog.NewContext(t.Context(), klog.Logger{}), time.Hour)
		defer cancel()
		come := time.Now().Add(time.Minute)
		go func() {
			time.Sleep(time.Until(come))
			for range 600 {
				ctx, leave := visit(ctx)
				go c.Get(ctx, "", meta.GetOptions{})
				time.AfterFunc(2*time.Second, leave)
			}
		}()
		leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta:  meta.ObjectMeta{Name: "job"},
				Client:     c,
				LockConfig: resourcelock.ResourceLockConfig{Identity: "leader"},
			},
			LeaseDuration: 15 * time.Second,
			RenewDeadline: 10 * time.Second,
			RetryPeriod:   2 * time.Second,
			Callbacks: leaderelection.LeaderCallbacks{
				OnStartedLeading: func(context.Context) {},
				OnStoppedLeading: func() { d = time.Since(come) },
			},
		})
	})
	return d
}

func TestLease(t *testing.T) {
	klog.SetLogger(klog.Logger{})
	cancelled := lead(t, context.WithCancel)
	timeout := lead(t, func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, 2*time.Second)
	})
	fmt.Println("600 requests are given up after 2 s. The leader loses its lease")
	fmt.Println("  if their contexts are cancelled: after", cancelled)
	fmt.Println("  if their contexts have a timeout: after", timeout, "(the end of the test)")
	if cancelled > time.Minute || timeout != 59*time.Minute {
		t.Error("the behaviour has changed")
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "k8s.io/client-go@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go mod vendor
# The generated clients and types take minutes to compile. The election needs one interface and one
# constant of them. leaderelection.go, leaselock.go and the package rest stay as they are.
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
go test -vet=off -count=1 -v -run TestLease . | grep -v '^==='
