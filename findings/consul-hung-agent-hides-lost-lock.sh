#!/usr/bin/env bash
# Topic: Locks and leases
# consul/api 1.34.5: a process whose Consul agent hangs is not told that another one has its lock.
#
# Expected by most people: the channel of Lock closes when the session has expired, because the
# client knows the TTL, and renews the session itself.
#
# Observed, with the defaults: the agent of the lock's holder hangs for an hour. The session
# expires, and another process gets the lock through its own agent within a minute. The holder goes
# on beside it for the rest of the hour. RenewPeriodic does not return either. Vault 1.14.2 chooses
# its active server with this lock.
#
# Source: monitorLock in lock.go waits for an answer about the key, and RenewPeriodic in session.go
# for one about the session. Their requests have no timeout, and nothing compares the time with the
# TTL. Set WaitTime and LockWaitTime to 5 s, and the Timeout of HttpClient to 10 s, without
# MonitorRetries.
#
# The agents below are a small model of Consul. Like agent/consul/session_ttl.go, it keeps a session
# for twice its TTL. After that, the lock-delay of 15 s begins.
set -euo pipefail

version=v1.34.5
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >agent_test.go <<'GO'
package agent

import (
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"
)

const ttl, lockDelay = 15 * time.Second, 15 * time.Second

// cluster has one key for all agents.
type cluster struct {
	sync.Mutex
	expires map[string]time.Time // of each session
	holder  string
}

// read returns the session that has the key, and whether another one can take the key.
func (c *cluster) read() (holder string, free bool) {
	c.Lock()
	defer c.Unlock()
	expired := time.Since(c.expires[c.holder])
	if expired < 0 {
		return c.holder, false
	}
	return "", expired >= lockDelay
}

func (c *cluster) write(r *http.Request) string {
	query := r.URL.Query()
	_, free := c.read()
	c.Lock()
	defer c.Unlock()
	session := path.Base(r.URL.Path)
	switch {
	case query.Has("release"):
		c.holder = ""
	case query.Has("acquire") && !free:
		return "false"
	case query.Has("acquire"):
		c.holder = query.Get("acquire")
	case session == "create":
		session = fmt.Sprint("session-", len(c.expires))
		c.expires[session] = time.Now().Add(2 * ttl)
		return fmt.Sprintf(`{"ID": %q}`, session)
	case strings.Contains(r.URL.Path, "/destroy/"):
		c.expires[session] = time.Now()
	case time.Now().After(c.expires[session]):
		return "[]"
	default:
		c.expires[session] = time.Now().Add(2 * ttl)
		return fmt.Sprintf(`[{"ID": %q, "TTL": %q}]`, session, ttl)
	}
	return "true"
}

// agent answers the requests of one process. It hangs between two times.
type agent struct {
	*cluster
	hangs, wakes time.Time
}

func (a *agent) RoundTrip(r *http.Request) (*http.Response, error) {
	holder, _ := a.read()
	if query := r.URL.Query(); query.Get("index") == "1" { // wait for a change
		wait, err := time.ParseDuration(query.Get("wait"))
		if err != nil {
			wait = 5 * time.Minute
		}
		before := holder
		for end := time.Now().Add(wait); holder == before && time.Now().Before(end); {
			time.Sleep(time.Second)
			holder, _ = a.read()
		}
	}
	if time.Now().After(a.hangs) {
		select {
		case <-time.After(time.Until(a.wakes)):
			holder, _ = a.read()
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	body := fmt.Sprintf(`[{"Flags": %d, "Session": %q}]`, api.LockFlagValue, holder)
	if r.Method == http.MethodPut {
		body = a.write(r)
	}
	return &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"X-Consul-Index": {"1"}},
		Body:       io.NopCloser(strings.NewReader(body)),
	}, nil
}

// connect returns a client with the default timeouts, or with short ones.
func connect(t *testing.T, a *agent, short bool) *api.Client {
	config := api.DefaultConfig()
	client, err := api.NewHttpClient(config.Transport, config.TLSConfig)
	if err != nil {
		t.Fatal(err)
	}
	client.Transport = a
	config.HttpClient = client
	if short {
		config.WaitTime = 5 * time.Second
		client.Timeout = 10 * time.Second
	}
	api, err := api.NewClient(config)
	if err != nil {
		t.Fatal(err)
	}
	return api
}

// lock waits for the lock.
func lock(t *testing.T, client *api.Client, short bool) (lost <-chan struct{}, unlock func() error) {
	options := &api.LockOptions{Key: "job"}
	if short {
		options.LockWaitTime = 5 * time.Second
	}
	lock, err := client.LockOpts(options)
	if err != nil {
		t.Fatal(err)
	}
	lost, err = lock.Lock(nil)
	if err != nil {
		t.Fatal(err)
	}
	return lost, lock.Unlock
}

// hang returns what happens after the agent of a lock's holder has begun to hang for an hour.
func hang(t *testing.T, short bool) (taken, lost, renewed time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{expires: map[string]time.Time{"": {}}}
		start := time.Now().Add(time.Minute)
		end := start.Add(time.Hour)
		client := connect(t, &agent{c, start, end}, short)
		var wait sync.WaitGroup
		wait.Go(func() {
			id, _, err := client.Session().Create(nil, nil)
			if err != nil {
				t.Error(err)
			}
			client.Session().RenewPeriodic(ttl.String(), id, nil, nil)
			renewed = time.Since(start).Round(time.Second)
		})
		loss, _ := lock(t, client, short)
		wait.Go(func() {
			<-loss
			lost = time.Since(start).Round(time.Second)
		})
		next, unlock := lock(t, connect(t, &agent{c, end, end}, short), short)
		taken = time.Since(start).Round(time.Second)
		wait.Wait()
		unlock()
		<-next
	})
	return taken, lost, renewed
}

func TestHungAgent(t *testing.T) {
	for _, short := range []bool{false, true} {
		taken, lost, renewed := hang(t, short)
		fmt.Printf("short timeouts %v: after %v another process has the lock,\n"+
			"  after %v the holder hears of it, after %v RenewPeriodic returns\n", short, taken, lost, renewed)
		if taken > time.Minute || short != (lost < taken) || short != (renewed < time.Minute) {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init agent >/dev/null 2>&1
go get "github.com/hashicorp/consul/api@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "consul/api $version"
go test -vet=off -count=1 -v -run TestHungAgent . | grep -v '^==='
