//go:build e2e

package conformance

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestClient_GrantOvertakesResponseToRetry_KeepsLock stalls an acquire until the client retries it on a second
// connection. The response to the retry says that the lock is not available, but arrives only after the first connection
// has delivered the grant. A client that took it for a loss would give up a lock under which its work runs.
func TestClient_GrantOvertakesResponseToRetry_KeepsLock(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	for _, l := range languages(t) {
		for response, wait := range map[string]string{"queued": "-", "lock_held": "0"} {
			t.Run(l.name+"/"+response, func(t *testing.T) {
				t.Parallel()
				for attempt := range 5 {
					if overtakeResponse(t, n, l, fmt.Sprint(l.name, "-", response, "-", attempt), wait, response) {
						return
					}
				}
				t.Error("the client gave up each acquire")
			})
		}
	}
}

// overtakeResponse runs the scenario once. It returns false if the client gave up the acquire because the stall took too
// long, which can happen on a busy machine.
func overtakeResponse(t *testing.T, n *testcluster.Node, l language, lock, wait, response string) bool {
	f := newFixture(t, nil, "", "http://"+n.API)
	firstRequest := newDelay(t, strconv.Quote(lock))
	secondResponse := newDelay(t, strconv.Quote(response))
	proxy := startProxy(t, "tcp", "127.0.0.1:0", n.API, firstRequest, secondResponse)
	p := start(t, l, []string{"SIDELOCK_SERVER=http://" + proxy.addr})
	previous, err := f.competitor.Lock(t.Context(), lock, client.LockOptions{TTL: longTTL * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	p.acquire("short", lock+"-short", shortTTL) // the shortest TTL determines how soon a client reconnects

	p.send("lock", "a", lock, wait, longTTL, "ignore_loss=true")
	if !happensBeforeGivingUp(p, "the response to the retry", secondResponse.started.Load) {
		return false
	}
	if err := previous.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	firstRequest.end()
	if !happensBeforeGivingUp(p, "the grant", func() bool { return p.count("a", "acquired") > 0 }) {
		return false
	}
	f.startCompetitor(p, "a", lock, false)
	secondResponse.end()
	happensBeforeGivingUp(p, "the close of the first connection", func() bool { return proxy.open.Load() == 1 })

	p.send("finish", "a")
	p.wantStoppedBeforeNextGrant("a")
	p.wantCount("a", "on-lost", 0)
	return true
}

// TestClient_ExpiredGrantArrivesAfterNewOne_KeepsLock delivers a grant with a lower token on the second connection, after
// the first has delivered the current grant. That happens if the response is delayed until the cluster has forgotten
// the lease, and the first request then creates it again. The test edits the token, because that takes over a minute.
func TestClient_ExpiredGrantArrivesAfterNewOne_KeepsLock(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			for attempt := range 5 {
				if deliverExpiredGrant(t, n, l, fmt.Sprint(l.name, "-", attempt)) {
					return
				}
			}
			t.Error("the client gave up each acquire")
		})
	}
}

// deliverExpiredGrant runs the scenario once. Its result is like that of [overtakeResponse].
func deliverExpiredGrant(t *testing.T, n *testcluster.Node, l language, lock string) bool {
	f := newFixture(t, nil, "", "http://"+n.API)
	firstRequest := newDelay(t, strconv.Quote(lock))
	secondResponse := &expiredGrant{delay: newDelay(t, `"token"`), lock: lock}
	proxy := startProxy(t, "tcp", "127.0.0.1:0", n.API, firstRequest, secondResponse)
	p := start(t, l, []string{"SIDELOCK_SERVER=http://" + proxy.addr})
	p.acquire("short", lock+"-short", shortTTL) // the shortest TTL determines how soon a client reconnects

	p.send("lock", "a", lock, "-", longTTL, "ignore_loss=true")
	if !happensBeforeGivingUp(p, "the response to the retry", secondResponse.started.Load) {
		return false
	}
	firstRequest.end()
	if !happensBeforeGivingUp(p, "the grant", func() bool { return p.count("a", "acquired") > 0 }) {
		return false
	}
	f.startCompetitor(p, "a", lock, false)
	secondResponse.end()
	p.acquire("later", lock+"-later", longTTL) // its response follows the delayed one

	p.send("finish", "a")
	p.wantStoppedBeforeNextGrant("a")
	p.wantCount("a", "on-lost", 0)
	return true
}

// expiredGrant is a tap that delays the first grant of a lock, and lowers its token by blanking the last digit.
type expiredGrant struct {
	*delay
	lock string
}

func (e *expiredGrant) Write(data []byte) (int, error) {
	token := regexp.MustCompile(strconv.Quote(e.lock) + `.*"token":\d+`).FindIndex(data)
	if token == nil || e.started.Load() {
		return len(data), nil
	}
	data[token[1]-1] = ' ' //nolint:staticcheck // the proxy forwards this buffer
	return e.delay.Write(data)
}

// happensBeforeGivingUp waits until done returns true or task "a" gives up its acquire, and reports whether it was the
// former.
func happensBeforeGivingUp(p *program, what string, done func() bool) bool {
	testcluster.Eventually(p.t, testenv.Timeout, what, func() error {
		if !done() && p.count("a", "unavailable") == 0 {
			return errors.New("it has not happened")
		}
		return nil
	})
	return done()
}
