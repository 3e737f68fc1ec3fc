// These tests cover the elections that clients run: campaigns, standbys and transfers.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	sidelock "github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A node stops reporting a leadership as soon as the candidate resigns, regardless of earlier renewals and of the
// node through which it resigned.
func TestIsLeader_AfterResignation_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h, other := tc.follower(), tc.leader()
		tc.mustAcquire(h, candidateCommand("e", "chief", time.Hour, 1))
		token, valid, ok := h.runningNode().IsLeader("e")
		if !ok || valid < 59*time.Minute || valid > time.Hour || token == 0 {
			t.Fatalf("leads: %v for %v", ok, valid)
		}
		if _, _, ok := other.runningNode().IsLeader("e"); ok {
			t.Error("IsLeader = true for another node's candidate, want false")
		}
		tc.isolate(h) // the resignation cannot even be sent
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		resign := &lease.Release{ClaimRef: electionClaim("e", "chief")}
		if _, err := h.runningNode().Do(ctx, resign); err == nil {
			t.Fatal("it was carried")
		}
		if _, _, ok := h.runningNode().IsLeader("e"); ok {
			t.Error("IsLeader = true although leadership may have been released, want false")
		}
		tc.net.HealAll()
		tc.awaitReady()

		tc.mustAcquire(h, candidateCommand("f", "deputy", time.Hour, 1))
		resign.Name, resign.Lease = "f", leaseIDFor("deputy")
		if out, err := other.runningNode().Do(timeoutCtx(time.Second), resign); err != nil || out.Code != lease.OK {
			t.Fatalf("%+v %v", out, err)
		}
		tc.eventually(200*time.Millisecond, "the news of a resignation through another sidecar", func() bool {
			_, _, ok := h.runningNode().IsLeader("f")
			return !ok
		})
	})
}

// A standby is elected and resigns while its next renewal is in flight. The sidecar learns of the grant from the
// renewal's response, after the resignation has taken effect.
func TestIsLeader_ResignedDuringFirstRenewal_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l := tc.leader()
		tc.mustAcquire(l, candidateCommand("e", "chief", time.Hour, 1))
		deputy := candidateCommand("e", "deputy", time.Hour, 2)
		deputy.Wait = true
		tc.mustSubmit(l, &deputy)
		tc.mustSubmit(l, &lease.Release{ClaimRef: electionClaim("e", "chief")})
		l.clock.freeze() // put both commands in one entry
		var calls sync.WaitGroup
		for _, c := range []lease.Command{&lease.Renew{ClaimRef: deputy.ClaimRef}, &lease.Release{ClaimRef: deputy.ClaimRef}} {
			calls.Go(func() { tc.mustSubmit(l, c) })
			tc.sleep(time.Millisecond)
		}
		l.clock.thaw()
		calls.Wait()
		if _, valid, leads := l.runningNode().IsLeader("e"); leads {
			t.Errorf("a candidate that has resigned leads for %v", valid)
		}
	})
}

// A candidate has two streams on one sidecar and closes both. The sidecar is partitioned before it learns that
// another candidate has been elected.
func TestIsLeader_BothStreamsClosed_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		c := candidateCommand("e", "chief", time.Minute, 1)
		older := tc.mustOpenHold(f, c, -1)
		c.AcquireAttemptID = 2
		newer := tc.mustOpenHold(f, c, -1)
		tc.net.Cut(l.name, f.name)
		newer.Close(disconnectWhileHolding)
		if _, _, leads := f.runningNode().IsLeader("e"); !leads {
			t.Error("a candidate whose older stream is open does not lead")
		}
		older.Close(disconnectWhileHolding)
		tc.eventually(time.Second, "another candidate leads", func() bool {
			out, err := l.runningNode().Do(timeoutCtx(time.Second), new(candidateCommand("e", "next", time.Minute, 3)))
			return err == nil && out.State == lease.ClaimHolding
		})
		if _, valid, leads := f.runningNode().IsLeader("e"); leads {
			t.Errorf("a candidate that has hung up leads for %v", valid)
		}
		tc.net.HealAll()
	})
}

// A blocking renewal also keeps the lease alive while it waits, however short the TTL is.
func TestRenewUntilChange_Standby_ReturnsWhenElected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, h := range tc.hosts {
			name := "e" + h.name
			tc.mustAcquire(tc.hosts[(i+1)%3], candidateCommand(name, "first"+name, time.Hour, 1))
			second := candidateCommand(name, "second"+name, time.Second, 2)
			second.Wait = true
			out, err := h.runningNode().Do(timeoutCtx(time.Second), &second)
			if err != nil || out.State != lease.ClaimWaiting {
				t.Fatalf("%+v %v", out, err)
			}
			renew := lease.Renew{ClaimRef: electionClaim(name, "second"+name), NewClaimValue: new("v")}
			begin := time.Now()
			out, err = h.runningNode().RenewCampaignUntilChange(timeoutCtx(10*time.Second), renew, 5*time.Second)
			if took := time.Since(begin); err != nil || out.State != lease.ClaimWaiting || took < 5*time.Second ||
				took > 6*time.Second || out.ValidFor < 500*time.Millisecond {
				t.Fatalf("no change: after %v %+v %v", took, out, err)
			}
			back := make(chan acquireResult, 1)
			go func() {
				out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(time.Minute), renew, 50*time.Second)
				back <- acquireResult{out, err, time.Now()}
			}()
			tc.sleep(10 * time.Second)
			resigned := time.Now()
			resign := &lease.Release{ClaimRef: electionClaim(name, "first"+name)}
			if out, err := tc.hosts[(i+2)%3].runningNode().Do(timeoutCtx(time.Second), resign); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
			a := <-back
			if a.err != nil || a.out.State != lease.ClaimHolding || a.returnedAt.Sub(resigned) > 200*time.Millisecond ||
				a.out.ClaimValue != "v" || len(a.out.NewGrants) != 1 {
				t.Errorf("%s: %v after the resignation: %+v %v", h.name, a.returnedAt.Sub(resigned), a.out, a.err)
			}
			if _, valid, ok := h.runningNode().IsLeader(name); !ok || valid < 500*time.Millisecond {
				t.Errorf("%s does not say that it leads: %v", h.name, valid)
			}
		}
	})
}

// A later failure does not undo the first command of a blocking renewal, so the error must not claim that nothing
// happened (P10).
func TestRenewUntilChange_Partition_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.mustAcquire(tc.leader(), candidateCommand("e", "chief", time.Hour, 1))
		c := candidateCommand("e", "standby", 3*time.Second, 2)
		c.Wait = true
		if out, err := h.runningNode().Do(timeoutCtx(time.Second), &c); err != nil || out.State != lease.ClaimWaiting {
			t.Fatalf("%+v %v", out, err)
		}
		renew := lease.Renew{ClaimRef: electionClaim("e", "standby"), NewClaimValue: new("new")}
		back := make(chan acquireResult, 1)
		go func() {
			out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(25*time.Second), renew, 20*time.Second)
			back <- acquireResult{out, err, time.Now()}
		}()
		tc.sleep(10 * time.Second)
		tc.isolate(h)
		a := <-back
		var nodeErr *Error
		if !errors.As(a.err, &nodeErr) || nodeErr.Code != CodeOutcomeUnknown {
			t.Errorf("%+v %v", a.out, a.err)
		}
	})
}

// A leader relies on its last response, so its blocking renewal must return well before that validity runs out.
func TestRenewUntilChange_Leader_ReturnsBeforeExpiry(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.mustAcquire(h, candidateCommand("e", "chief", 6*time.Second, 1))
		renew := lease.Renew{ClaimRef: electionClaim("e", "chief")}
		for range 5 {
			begin := time.Now()
			out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(25*time.Second), renew, 20*time.Second)
			if took := time.Since(begin); err != nil || out.State != lease.ClaimHolding || took > 3*time.Second ||
				out.ValidFor < 5*time.Second {
				t.Fatalf("after %v: %+v %v", took, out, err)
			}
			if _, valid, ok := h.runningNode().IsLeader("e"); !ok || valid < 5*time.Second {
				t.Errorf("leads for %v: %v", valid, ok)
			}
		}
	})
}

// routedTransport connects a remote client to a sidecar that the test chooses, as DNS with several addresses does.
type routedTransport struct {
	http.Transport
	sidecar     atomic.Pointer[testHost]
	streamsFull atomic.Bool // the sidecar has reached its limit on streams
}

func (r *routedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path == "/v1/pipeline" && r.streamsFull.Load() {
		return &http.Response{StatusCode: http.StatusTooManyRequests,
			Header: http.Header{"Content-Type": {"application/problem+json"}},
			Body:   io.NopCloser(strings.NewReader(`{"code":"too_many_requests","status":429,"retryable":true}`))}, nil
	}
	return r.Transport.RoundTrip(req)
}

func (tc *testCluster) newRemoteClient(address string, sidecar *testHost) (*sidelock.Client, *routedTransport) {
	route := new(routedTransport)
	route.sidecar.Store(sidecar)
	route.DisableKeepAlives = true
	route.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return tc.net.Host(address).Dial(ctx, route.sidecar.Load().name+APIPort)
	}
	c, err := sidelock.New("http://198.51.100.1"+APIPort, sidelock.WithTransport(DirectTransport{route}),
		sidelock.WithOwner(address))
	if err != nil {
		tc.t.Fatal(err)
	}
	return c, route
}

// The leader uses the Go client with default options, and never misses a renewal. With max_silence turned off, the same
// faults do no harm.
func TestElection_LateDisconnectAfterSilentHold_OnlyOneLeader(t *testing.T) {
	for name, maxSilence := range map[string]time.Duration{"default": 0, "off": sidelock.NoMaxSilence} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				ctx, cancel := context.WithCancel(context.Background())
				followers := tc.followersByPrecedence()
				first, second, third := followers[0], followers[1], tc.leader()
				c, route := tc.newRemoteClient("192.0.2.1", first)
				rival, _ := tc.newRemoteClient("192.0.2.2", third)
				leader, err := c.Campaign(ctx, "e", "", sidelock.HoldOptions{MaxSilence: maxSilence})
				if err != nil {
					tc.t.Fatal(err)
				}
				done := make(chan struct{})
				go func() {
					defer close(done)
					next, err := rival.Campaign(ctx, "e", "", sidelock.HoldOptions{})
					if err != nil {
						return
					}
					if start := time.Now(); leader.Context().Err() == nil {
						left := leader.UntilDeadline()
						<-leader.Context().Done()
						tc.t.Errorf("two leaders for %v: token %d was granted while token %d had %v left; it was then told: %v",
							time.Since(start), next.Token(), leader.Token(), left, context.Cause(leader.Context()))
					}
					_ = next.Release(ctx)
				}()

				// The first sidecar is cut off from the cluster. The client resumes its hold on the second one and closes
				// its first pipeline. The first sidecar keeps retrying the OpDisconnect for that pipeline.
				tc.isolate(first)
				route.sidecar.Store(second)
				tc.sleep(8 * time.Second)

				// The client loses its route to the second sidecar. The third has no capacity for a pipeline, so the
				// client renews with unary requests. One TTL later, the second sidecar ends the silent hold.
				tc.net.Partition("192.0.2.1", second.name)
				route.sidecar.Store(third)
				route.streamsFull.Store(true)
				tc.sleep(16 * time.Second)
				if err := context.Cause(leader.Context()); err != nil {
					tc.t.Errorf("the leadership was lost too early for this test: %v", err)
				}

				// The first sidecar reaches the cluster again.
				for _, other := range tc.otherHostNames(first) {
					tc.net.Heal(first.name, other)
					tc.net.Heal(other, first.name)
				}
				tc.sleep(20 * time.Second)

				cancel()
				<-done
				tc.net.HealAll()
				_ = leader.Release(ctx)
				tc.sleep(time.Minute)
				_, _ = c.Close(), rival.Close()
			}, func(tc *testCluster) { tc.servesAPI, tc.timing = true, LANTiming })
		})
	}
}

// The model checker in package lease found this order: an acquire that the client has given up on is applied after its
// retry was granted and detached. Its disconnect must not release the grant.
func TestElection_OvertakenAcquireDisconnects_OnlyOneLeader(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const address = "192.0.2.1"
		ctx, cancel := context.WithCancel(context.Background())
		followers := tc.followersByPrecedence()
		first, second := followers[0], followers[1]
		c, route := tc.newRemoteClient(address, first)

		other, err := c.Campaign(ctx, "other", "", sidelock.HoldOptions{}) // opens the first pipeline
		if err != nil {
			tc.t.Fatal(err)
		}
		_ = other.Release(ctx)

		// The acquire is held up on its way to the first sidecar. The client is elected through the second one, and closes
		// its first pipeline.
		tc.net.Delay(address, first.name, 8*time.Second)
		tc.net.Cut(first.name, address)
		route.sidecar.Store(second)
		leader, err := c.Campaign(ctx, "e", "", sidelock.HoldOptions{TTL: 30 * time.Second})
		if err != nil {
			tc.t.Fatal(err)
		}

		// The second sidecar shuts down, so the client cannot reconnect.
		second.stop()

		// The first sidecar applies the acquire and writes the grant. Only then does it see that the client has closed.
		tc.eventually(8*time.Second, "the first sidecar has the hold", func() bool {
			return len(first.activeClients()) == 1
		})
		tc.eventually(8*time.Second, "the first sidecar has closed the hold", func() bool {
			return len(first.activeClients()) == 0
		})

		rival, _ := tc.newRemoteClient("192.0.2.2", tc.leader())
		next, err := rival.Campaign(ctx, "e", "", sidelock.HoldOptions{})
		if err != nil {
			tc.t.Fatal(err)
		}
		if leader.Context().Err() == nil {
			tc.t.Errorf("two leaders: token %d was granted while token %d had %v left", next.Token(), leader.Token(),
				leader.UntilDeadline())
		}

		cancel()
		tc.net.HealAll()
		route.sidecar.Store(tc.leader())
		_ = next.Release(ctx)
		_ = leader.Release(ctx)
		tc.sleep(2 * time.Minute)
		_ = c.Close()
		_ = rival.Close()
	}, func(tc *testCluster) { tc.servesAPI, tc.timing = true, LANTiming })
}

// Both standbys have a TTL of two minutes. The first one is skipped, and campaigns again when it runs again.
func TestElection_FrozenStandby_BlocksOnlyBriefly(t *testing.T) {
	for _, transfer := range []bool{false, true} {
		for _, frozenFor := range []time.Duration{0, 6 * time.Second, 12 * time.Second} {
			t.Run(fmt.Sprintf("transfer %v after %v", transfer, frozenFor), func(t *testing.T) {
				runTransferTest(t, func(x *transferTest) {
					first := x.startQuickElection("frozen", "healthy")
					x.net.Pause("frozen", time.Minute)
					x.sleep(frozenFor)
					if transfer {
						x.programs.Go(func() { _, _ = x.admin.TransferLeadership(x.ctx, "quick", first.Token(), "") })
						<-first.Context().Done()
					}
					_ = first.Release(x.ctx) // may report the transfer
					x.awaitLeadership("healthy", lease.WaiterTTL+time.Second)
					x.eventually(2*time.Minute, "the frozen standby campaigns again", func() bool {
						e, err := x.admin.GetElection(x.ctx, "quick")
						return err == nil && len(e.Standbys) == 1 && e.Standbys[0].Owner == "frozen"
					})
				})
			})
		}
	}
}

// The standby responds to the offer immediately, wherever it is in its cycle of keepalives.
func TestElection_HealthyStandby_TakesOverImmediately(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			runTransferTest(t, func(x *transferTest) {
				first := x.startQuickElection("next")
				x.sleep(delay)
				_ = first.Release(x.ctx)
				x.awaitLeadership("next", 200*time.Millisecond)
			})
		})
	}
}

// transferTest is a cluster with an election whose leader, "old", has the highest priority. It takes 6 s to stop.
type transferTest struct {
	*testCluster
	ctx      context.Context
	programs sync.WaitGroup
	closers  []func()
	admin    *admin.Admin
	old      *sidelock.Leadership
	leaders  chan string // receives the owner of each candidate of lead that starts to work
}

func runTransferTest(t *testing.T, f func(*transferTest)) {
	runCluster(t, 3, func(tc *testCluster) {
		ctx, cancel := context.WithCancel(tc.t.Context())
		x := &transferTest{testCluster: tc, ctx: ctx, leaders: make(chan string, 8)}
		defer func() {
			cancel()
			x.programs.Wait()
			time.Sleep(2 * time.Minute) // a paused client may still be releasing its canceled campaign
			for _, closeClient := range x.closers {
				closeClient()
			}
		}()
		x.admin = admin.New(x.newClient("operator", tc.leader()))
		c := x.newClient("old", tc.leader())
		var err error
		if x.old, err = c.Campaign(ctx, "boss", "", sidelock.HoldOptions{Priority: sidelock.MaxPriority}); err != nil {
			x.t.Fatal(err)
		}
		x.programs.Go(func() {
			select {
			case <-x.old.Context().Done():
				time.Sleep(6 * time.Second)
				if x.old.UntilDeadline() == 0 {
					x.t.Error("the former leader had no time to stop")
				}
			case <-ctx.Done():
			}
			_ = x.old.Release(ctx) // reports the transfer
			x.lead(c, "boss", "old", sidelock.MaxPriority)
		})
		f(x)
	}, func(tc *testCluster) { tc.servesAPI = true })
}

func (tt *transferTest) newClient(name string, sidecar *testHost) *sidelock.Client {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return tt.net.Host(name).Dial(ctx, sidecar.name+APIPort)
	}}
	c, err := sidelock.New("http://localhost"+APIPort, sidelock.WithTransport(DirectTransport{transport}),
		sidelock.WithOwner(name))
	if err != nil {
		tt.t.Fatal(err)
	}
	tt.closers = append(tt.closers, func() { _ = c.Close(); transport.CloseIdleConnections() })
	return c
}

// lead campaigns once, and leads until the test is over.
func (tt *transferTest) lead(c *sidelock.Client, election, owner string, priority int) {
	if l, err := c.Campaign(tt.ctx, election, "", sidelock.HoldOptions{TTL: 2 * time.Minute, Priority: priority}); err == nil {
		tt.leaders <- owner
		<-tt.ctx.Done()
		_ = l.Release(tt.ctx)
	}
}

// awaitLeadership waits until the next candidate starts to work, and checks which one it is.
func (tt *transferTest) awaitLeadership(want string, timeout time.Duration) {
	tt.t.Helper()
	select {
	case owner := <-tt.leaders:
		if owner != want {
			tt.t.Fatalf("%s leads, want %s", owner, want)
		}
	case <-time.After(timeout):
		tt.t.Fatalf("%s does not lead after %v", want, timeout)
	}
}

func (tt *transferTest) addStandby(name string, sidecar *testHost, priority int) {
	c := tt.newClient(name, sidecar)
	tt.programs.Go(func() { tt.lead(c, "boss", name, priority) })
	tt.sleep(time.Second)
}

// addMuteStandby adds a standby whose sidecar renews it, but whose client never confirms a grant.
func (tt *transferTest) addMuteStandby(name string, sidecar *testHost) {
	h := tt.mustOpenHold(sidecar, candidateCommand("boss", name, 2*time.Minute, 1), -1)
	tt.awaitHoldState(h, lease.ClaimWaiting, time.Second, "a standby")
	tt.closers = append(tt.closers, func() { h.Close(locks.CloseOptions{}) })
}

// addProxy adds a node that is never a member.
func (tt *transferTest) addProxy() *testHost {
	h := &testHost{
		cluster: tt.testCluster,
		name:    "n4",
		clock:   newSkewedClock(1),
		dir:     filepath.Join(tt.root, "n4"),
		configure: func(c *Config) {
			c.BootstrapExpect = 3
			c.MaxVoters = 3
			c.ProxyOnly = true
		},
	}
	h.serve = h.serveAPI
	tt.hosts = append(tt.hosts, h)
	h.start()
	tt.awaitRoles(20*time.Second, 3, 0, 1)
	tt.awaitReady()
	return h
}

func TestElectionTransfer_StandbyOnDeadProxy_IsSkipped(t *testing.T) {
	for name, fail := range map[string]func(*testHost){"crash": (*testHost).crash, "kill": (*testHost).kill} {
		t.Run(name, func(t *testing.T) {
			runTransferTest(t, func(x *transferTest) {
				doomed := x.addProxy()
				x.addMuteStandby("dead", doomed)
				fail(doomed)
				x.sleep(4 * time.Second)
				for _, node := range []*testHost{x.leader(), x.follower()} {
					_, err := admin.New(x.newClient("operator", node)).TransferLeadership(x.ctx, "boss", x.old.Token(), "")
					if e, ok := errors.AsType[*sidelock.Error](err); !ok || e.Code != "no_successor" || x.old.Context().Err() != nil {
						x.t.Fatalf("through %s: %v; the leader has %v", node.name, err, context.Cause(x.old.Context()))
					}
				}
			})
		})
	}
}

// Nodes other than the Raft leader know only indirectly which nodes are alive.
func TestElectionTransfer_StandbyOnLiveNode_IsChosenThroughAnyNode(t *testing.T) {
	for _, c := range []struct{ sidecar, operator string }{{"proxy", "follower"}, {"follower", "proxy"}, {"proxy", "leader"}} {
		t.Run(c.sidecar+" through "+c.operator, func(t *testing.T) {
			runTransferTest(t, func(x *transferTest) {
				nodes := map[string]*testHost{"follower": x.follower(), "leader": x.leader()}
				nodes["proxy"] = x.addProxy()
				x.addStandby("next", nodes[c.sidecar], 0)
				x.sleep(time.Minute)
				operator := admin.New(x.newClient("operator", nodes[c.operator]))
				if l, err := operator.TransferLeadership(x.ctx, "boss", x.old.Token(), ""); err != nil || l.Owner != "next" {
					x.t.Errorf("%+v, %v", l, err)
				}
			})
		})
	}
}

// startQuickElection starts the election "quick" with the given standbys, and returns its leader for the test to release.
func (tt *transferTest) startQuickElection(standbys ...string) *sidelock.Leadership {
	first, err := tt.newClient("first", tt.leader()).Campaign(tt.ctx, "quick", "", sidelock.HoldOptions{})
	if err != nil {
		tt.t.Fatal(err)
	}
	for _, name := range standbys {
		c := tt.newClient(name, tt.follower())
		tt.programs.Go(func() { tt.lead(c, "quick", name, 0) })
		tt.sleep(time.Second)
	}
	return first
}

func TestElectionTransfer_SkipsDeadMachine_AndWaitsForConfirmation(t *testing.T) {
	for name, deadFor := range map[string]time.Duration{"unreachable": 4 * time.Second, "overdue": 20 * time.Second} {
		t.Run(name, func(t *testing.T) {
			runTransferTest(t, func(x *transferTest) {
				doomed := x.follower()
				x.addMuteStandby("dead", doomed)
				doomed.crash()
				x.sleep(deadFor)
				_, err := x.admin.TransferLeadership(x.ctx, "boss", x.old.Token(), "")
				if e, ok := errors.AsType[*sidelock.Error](err); !ok || e.Code != "no_successor" || x.old.Context().Err() != nil {
					x.t.Fatalf("transfer to a dead machine: %v; the leader has %v", err, context.Cause(x.old.Context()))
				}
				x.addStandby("alive", x.leader(), 0)
				start := time.Now()
				l, err := x.admin.TransferLeadership(x.ctx, "boss", x.old.Token(), "")
				if took := time.Since(start); err != nil || l.Owner != "alive" || took < 6*time.Second || took > 7*time.Second {
					x.t.Fatalf("after %v: %+v, %v", took, l, err)
				}
				if lost, ok := errors.AsType[*sidelock.LostError](context.Cause(x.old.Context())); !ok || lost.Reason != "transferred" {
					x.t.Errorf("the former leader was told: %v", context.Cause(x.old.Context()))
				}
			})
		})
	}
}

func TestElectionTransfer_NamedSuccessor_OvertakesPriorities(t *testing.T) {
	runTransferTest(t, func(x *transferTest) {
		x.addStandby("low", x.follower(), 0)
		x.addStandby("high", x.follower(), 7)
		if l, err := x.admin.TransferLeadership(x.ctx, "boss", x.old.Token(), "low"); err != nil || l.Owner != "low" {
			x.t.Fatalf("%+v, %v", l, err)
		}
		x.sleep(time.Minute)
		e, err := x.admin.GetElection(x.ctx, "boss")
		if err != nil || e.Leader.Owner != "low" || len(e.Standbys) != 2 || e.Standbys[0].Owner != "old" || e.Standbys[1].Priority != 7 {
			x.t.Errorf("%+v, %v", e, err)
		}
	})
}

func TestElectionTransfer_SuccessorDoesNotTakeOver_IsNotASuccess(t *testing.T) {
	for want, crashes := range map[string]bool{"next was elected, but has not confirmed": false, "old leads instead": true} {
		t.Run(want, func(t *testing.T) {
			runTransferTest(t, func(x *transferTest) {
				sidecar := x.follower()
				x.addMuteStandby("next", sidecar)
				if crashes {
					time.AfterFunc(5*time.Second, sidecar.crash)
				}
				_, err := x.admin.TransferLeadership(x.ctx, "boss", x.old.Token(), "")
				if !errors.Is(err, admin.ErrTransferIncomplete) || !strings.Contains(err.Error(), want) {
					x.t.Errorf("got %v", err)
				}
			})
		})
	}
}
