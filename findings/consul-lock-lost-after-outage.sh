#!/usr/bin/env bash
# Topic: Locks and leases
# consul/api 1.34.3: a lock that survives an outage of 30 s is lost 30 s after the outage.
#
# Expected by most people: with MonitorRetries, a lock rides out a time without a Consul leader. A
# new leader starts the TTL of all sessions anew. So a holder that still has its lock when Consul is
# back keeps it.
#
# Observed, with the default TTL of 15 s: after an outage of 5 s the holder keeps its lock. After
# one of 30 s it still has the lock at first, but nothing renews the session any more. The session
# expires while Consul works well, and the lock is free. Unlock then returns no error, although its
# documentation calls it an error to unlock a lock that is not held.
#
# Source: Session.RenewPeriodic in session.go ends when renewals have failed for one TTL. Lock in
# lock.go ignores that. monitorLock reads only the key, and Unlock ignores the answer of Consul. To
# keep a lock through outages, set SessionTTL to at least twice the longest one.
#
# The server below is a small model of Consul. Like agent/consul/session_ttl.go, it keeps a session
# for twice its TTL, and starts that time anew with each new leader.
set -euo pipefail

version=v1.34.3
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >outage_test.go <<'GO'
package outage

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"
)

// server has one session and one key. It answers 500 between the times down and up.
type server struct {
	sync.Mutex
	ttl               time.Duration
	down, up, expires time.Time
	holder            string
}

// read returns the holder of the key, and whether the server has a leader.
func (s *server) read() (holder string, ok bool) {
	s.Lock()
	defer s.Unlock()
	now := time.Now()
	if now.After(s.down) && now.Before(s.up) {
		s.expires = s.up.Add(2 * s.ttl) // the next leader starts the TTL anew
		return "", false
	}
	if now.After(s.expires) {
		s.holder = ""
	}
	return s.holder, true
}

func (s *server) write(r *http.Request) string {
	s.Lock()
	defer s.Unlock()
	query := r.URL.Query()
	switch {
	case strings.HasPrefix(r.URL.Path, "/v1/session/destroy"):
		s.holder = ""
	case strings.HasPrefix(r.URL.Path, "/v1/session/renew") && time.Now().After(s.expires):
		return "[]"
	case strings.HasPrefix(r.URL.Path, "/v1/session/"):
		s.expires = time.Now().Add(2 * s.ttl)
		if strings.HasSuffix(r.URL.Path, "/create") {
			return `{"ID": "one"}`
		}
		return fmt.Sprintf(`[{"ID": "one", "TTL": %q}]`, s.ttl)
	case query.Has("acquire"):
		s.holder = query.Get("acquire")
	case query.Get("release") != s.holder:
		return "false"
	default:
		s.holder = ""
	}
	return "true"
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	holder, ok := s.read()
	for ok && r.URL.Query().Get("index") == "1" && holder != "" { // wait for a change
		time.Sleep(100 * time.Millisecond)
		holder, ok = s.read()
	}
	status := http.StatusOK
	body := fmt.Sprintf(`[{"Flags": %d, "Session": %q}]`, api.LockFlagValue, holder)
	switch {
	case !ok:
		status, body = http.StatusInternalServerError, "No cluster leader"
	case r.Method == http.MethodPut:
		body = s.write(r)
	}
	return &http.Response{
		StatusCode: status,
		Header:     http.Header{"X-Consul-Index": {"1"}},
		Body:       io.NopCloser(strings.NewReader(body)),
	}, nil
}

// outage takes a lock, and reports what becomes of it when the server has no leader for a while.
func outage(t *testing.T, ttl, length time.Duration) (result string) {
	synctest.Test(t, func(t *testing.T) {
		down := time.Now().Add(67 * time.Second) // just before a renewal
		s := &server{ttl: ttl, down: down, up: down.Add(length)}
		client, err := api.NewClient(&api.Config{HttpClient: &http.Client{Transport: s}})
		if err != nil {
			t.Fatal(err)
		}
		options := &api.LockOptions{Key: "job", SessionTTL: ttl.String(), MonitorRetries: 30}
		lock, err := client.LockOpts(options)
		if err != nil {
			t.Fatal(err)
		}
		lost, err := lock.Lock(nil)
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-lost:
			result = fmt.Sprint("lost ", time.Since(s.up).Round(time.Second), " after it")
		case <-time.After(time.Hour):
			result = "held for an hour"
		}
		result = fmt.Sprintf("TTL %s, outage %s: lock %s, Unlock returns %v",
			ttl, length, result, lock.Unlock())
		<-lost
	})
	return result
}

func TestOutage(t *testing.T) {
	for _, test := range []struct {
		ttl, length time.Duration
		want        string
	}{
		{15 * time.Second, 5 * time.Second, "held for an hour"},
		{15 * time.Second, 30 * time.Second, "lost 30s after it"},
		{60 * time.Second, 30 * time.Second, "held for an hour"},
	} {
		got := outage(t, test.ttl, test.length)
		fmt.Println(got)
		if !strings.HasSuffix(got, "lock "+test.want+", Unlock returns <nil>") {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init outage >/dev/null 2>&1
go get "github.com/hashicorp/consul/api@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "consul/api $version"
go test -vet=off -count=1 -v -run TestOutage . | grep -v '^==='
