package httpapi_test

import (
	"context"
	"net"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
)

type emptyReplica struct{}

func (emptyReplica) Snapshot(read func()) lease.Snapshot { read(); return lease.New().Snapshot() }
func (emptyReplica) ClusterID() string                   { return "c-1" }
func (emptyReplica) LastCaughtUp() time.Time             { return time.Now() }
func (emptyReplica) Down() <-chan struct{}               { return nil }

// nodeWithFeed returns a node that has an empty state and a real event feed.
func nodeWithFeed() *fakeNode {
	node := newFakeNode()
	node.subscribe = func(_ context.Context, after *events.PublicID, f events.Filter) (events.Subscription, error) {
		if after == nil {
			return node.feed.Subscribe(emptyReplica{}, nil, f), nil
		}
		return node.feed.Subscribe(emptyReplica{}, &after.ID, f), nil
	}
	return node
}

// stallEvents requests an event stream whose client reads nothing until resume is closed.
func (s *sharedSidecar) stallEvents(key, target string, resume <-chan struct{}) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := withKey(formRequest("GET", target, "").WithContext(s.t.Context()), key)
	go s.handler.ServeHTTP(writeObserver{w, func(size int) {
		if size > 0 {
			<-resume
		}
	}}, r)
	synctest.Wait()
	return w
}

// wantEventsRejected checks that the greedy key gets 429 for a new stream, and that the named budget counts it.
func (s *sharedSidecar) wantEventsRejected(name string) {
	s.t.Helper()
	w := s.do(greedyKey, formRequest("GET", "/v1/events", ""))
	if w.Code != 429 || w.Header().Get("Retry-After") == "" {
		s.t.Errorf("got %d %v, want 429 with Retry-After", w.Code, w.Header())
	}
	if _, counted := s.rejected.Load(name + " team"); !counted {
		s.t.Errorf("%s did not count the rejection", name)
	}
}

func TestEventStream_StalledClients_DelayOnlyStatesOfTheirKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := nodeWithFeed()
		node.feed.Add(1, []lease.Event{{Type: lease.EventGranted, Kind: lease.KindLock, Name: "team-a"}})
		s := newSharedSidecar(t, node, httpapi.MaxConnections)
		// stall opens ten streams whose clients never read. The channel has an item for each that was sent a frame.
		stall := func(key, target string) chan struct{} {
			served := make(chan struct{}, 10)
			for range cap(served) {
				w := writeObserver{httptest.NewRecorder(), func(size int) {
					if size > 0 {
						served <- struct{}{}
						<-t.Context().Done()
					}
				}}
				go s.handler.ServeHTTP(w, withKey(formRequest("GET", target, "").WithContext(t.Context()), key))
				synctest.Wait()
			}
			return served
		}
		greedy := stall(greedyKey, "/v1/events")
		if len(stall(victimKey, "/v1/events")) == 0 {
			t.Error("another key did not get its state")
		}
		if resumed := stall(greedyKey, "/v1/events?after=0.0"); len(resumed) != cap(resumed) {
			t.Errorf("only %d resumed streams got their events", len(resumed))
		}
		if len(greedy) != 2 {
			t.Errorf("%d streams got a state, want 2", len(greedy))
		}
	})
}

func TestEventStream_NoSnapshotAvailable_Gets429(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := newSharedSidecar(t, nodeWithFeed(), 0)
		for range 2 {
			member.stallEvents(greedyKey, "/v1/events", t.Context().Done())
		}
		if usage := member.api.BudgetUsage(); usage["state_snapshots"]["team"] != 0.5 || usage["event_readers"] == nil {
			t.Errorf("got the usage %v, want half of the snapshots, and the readers", usage)
		}
		member.wantEventsRejected("state_snapshots")
		proxy := newProxyNode(dialMembers(t, member.api.UpstreamEventsHandler()), "a", "b", "c")
		newSharedSidecar(t, proxy, 0).wantEventsRejected("upstream_members")
	})
}

func TestEventStream_FeedOverflowsDuringState_ClosesOnlyStreamsThatSeeTheEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := nodeWithFeed()
		s := newSharedSidecar(t, node, 0)
		resume := make(chan struct{})
		s.stallEvents(greedyKey, "/v1/events", resume)
		victim := s.stallEvents(victimKey, "/v1/events?prefix=pay", resume)
		const entries = 24
		large := strings.Repeat("v", 1<<20)
		for i := range uint64(entries) {
			node.feed.Add(i+1, []lease.Event{
				{Type: lease.EventGranted, Kind: lease.KindLock, Name: "team-a", ClaimValue: large},
				{Type: lease.EventGranted, Kind: lease.KindLock, Name: "pay"},
			})
			synctest.Wait()
		}
		close(resume)
		synctest.Wait()
		if got := strings.Count(victim.Body.String(), `"granted"`); got != entries {
			t.Errorf("the other key got %d of its %d events", got, entries)
		}
		if _, counted := s.rejected.Load("event_backlogs team"); !counted {
			t.Error("the stream that fell behind was not counted")
		}
	})
}

func TestEvents_ManyStreamsThroughProxy_DialsAreLimitedByCallerAndMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := dialMembers(t, newAPI(httpapi.Config{Node: nodeWithDeliveries()}).UpstreamEventsHandler())
		var handshakes atomic.Int32
		node := newProxyNode(func(ctx context.Context, member string) (net.Conn, error) {
			if member != "busy" || budget.CallerFrom(ctx) != "team" {
				return dial(ctx, member)
			}
			handshakes.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}, "busy")
		proxy := newSharedSidecar(t, node, 0)
		for range 10 { // these clients disconnect during the handshake
			ctx, cancel := context.WithCancel(t.Context())
			r := withKey(formRequest("GET", "/v1/events", "").WithContext(ctx), greedyKey)
			go proxy.handler.ServeHTTP(httptest.NewRecorder(), r)
			synctest.Wait()
			cancel()
		}
		proxy.flood(10, greedyKey, "GET", "/v1/events")
		if used := proxy.api.BudgetUsage()["upstream_dials"]["team"]; handshakes.Load() != 3 || used != 0.75 {
			t.Errorf("one key started %d handshakes and uses %v of the budget, want 3 and 0.75", handshakes.Load(), used)
		}
		proxy.wantServedAtOnce(victimKey, formRequest("GET", "/v1/events", ""))
		proxy.wantEventsRejected("upstream_dials")
		node.members = []string{"idle"}
		proxy.wantServedAtOnce(greedyKey, formRequest("GET", "/v1/events", ""))
	})
}
