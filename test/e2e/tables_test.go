//go:build e2e && long

package e2e_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// samplesPerFailure is the number of times that each failure in a table is measured.
const samplesPerFailure = 5

// TestTable_TwoRegions measures the table in docs/operations/planning.md, with each node in its own region. Links delay
// data and connection setup, but not the refusal of a connection. There is no packet loss, and no TLS, whose handshake
// would add a round trip to each new connection.
func TestTable_TwoRegions(t *testing.T) {
	var rows strings.Builder
	for _, c := range []struct {
		roundTrip time.Duration
		timing    string
	}{{40 * time.Millisecond, "lan"}, {40 * time.Millisecond, "wan"}, {160 * time.Millisecond, "wan"}} {
		t.Run(fmt.Sprint(c.roundTrip, " ", c.timing), func(t *testing.T) {
			g := testcluster.StartWithLinks(t, 3, "--raft-timing", c.timing)
			separate := func() {
				for _, n := range g.Nodes {
					for _, other := range g.NodesExcept(n) {
						g.Links.Delay(n.Name, other.Name, c.roundTrip/2)
					}
				}
			}
			separate()
			locks := 0
			grant := func(n *testcluster.Node) time.Duration { // takes a new lock
				locks++
				began := time.Now()
				testcluster.Eventually(t, 15*time.Second, "a grant", func() error {
					a := n.Post(fmt.Sprint("/v1/locks/new-", locks), "ttl", "1h", "lease", testLeaseID(locks))
					if a.Status != 201 && a.Status != 200 {
						return fmt.Errorf("%s", a)
					}
					return nil
				})
				return time.Since(began)
			}
			leader := g.Leader()
			held := leader.Post("/v1/locks/job", "ttl", "1h", "owner", "me").Want(t, 201).Body
			var near, far, killed, cutOff []time.Duration
			for range 11 {
				near, far = append(near, grant(leader)), append(far, grant(g.NodesExcept(leader)[0]))
			}
			for range samplesPerFailure {
				for _, cut := range []bool{false, true} {
					testcluster.Eventually(t, time.Minute, "a cluster that tolerates a failure", func() error {
						leader = g.Leader()
						if a := leader.Get("/v1/cluster"); a.Body.FailureTolerance != 1 {
							return fmt.Errorf("%s", a)
						}
						return nil
					})
					other := g.NodesExcept(leader)[0]
					if cut {
						g.Links.Isolate(leader.Name)
						cutOff = append(cutOff, grant(other))
						g.Links.HealAll()
						separate()
					} else {
						leader.Kill()
						killed = append(killed, grant(other)+c.roundTrip) // the proxy refuses connections without the link's delay
						leader.Start()
					}
					wantHolder(t, other, "job", "me", held.Token)
				}
			}
			slices.Sort(near)
			slices.Sort(far)
			fmt.Fprintf(&rows, "| %d ms | %d or %d ms | `%s` | %.1f to %.1f s | %.1f to %.1f s |\n",
				c.roundTrip.Milliseconds(), near[len(near)/2].Milliseconds(), far[len(far)/2].Milliseconds(), c.timing,
				slices.Min(killed).Seconds(), slices.Max(killed).Seconds(),
				slices.Min(cutOff).Seconds(), slices.Max(cutOff).Seconds())
		})
	}
	t.Logf("docs/operations/planning.md:\n%s", &rows)
}

// TestTable_LostLock measures sidelock's row in docs/concepts/comparison.md. It pauses first only the holder's sidecar
// and then the holder as well, each time until another client is granted the lock.
func TestTable_LostLock(t *testing.T) {
	g := testcluster.Start(t, 3)
	var before, after []time.Duration
	for range samplesPerFailure {
		for _, machine := range []bool{false, true} {
			n := g.NodesExcept(g.Leader())[0]
			holder := startApplication(t, fmt.Sprintf("exec env %s=http://%s %s", holderEnvVar, n.API, os.Args[0]))
			holder.await("held")
			next := g.NodesExcept(n)[0].Hold("/v1/locks/job").WantStarted(t)
			next.Await(10*time.Second, "queued")
			n.Pause()
			if machine {
				holder.signal(syscall.SIGSTOP)
			}
			granted := next.Await(30*time.Second, "held").ReceivedAt
			resumed := time.Now()
			n.Resume()
			holder.signal(syscall.SIGCONT)
			lost := holder.await("lost").ReceivedAt
			if machine {
				after = append(after, lost.Sub(resumed))
			} else if before = append(before, granted.Sub(lost)); !lost.Before(granted) {
				t.Errorf("the holder learned of its loss %s after the next grant", lost.Sub(granted))
			}
			next.Close()
		}
	}
	t.Logf("docs/concepts/comparison.md:\n| sidelock | %d to %d ms *before* the next holder starts, if the holder's sidecar hangs. "+
		"If the whole host is paused, %d to %d ms after it resumes. |",
		slices.Min(before).Milliseconds(), slices.Max(before).Milliseconds(),
		slices.Min(after).Milliseconds(), slices.Max(after).Milliseconds())
}
