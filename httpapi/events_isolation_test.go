package httpapi_test

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
)

type emptyReplica struct{}

func (emptyReplica) Snapshot(read func()) lease.Snapshot { read(); return lease.New().Snapshot() }
func (emptyReplica) LastCaughtUp() time.Time             { return time.Now() }
func (emptyReplica) Down() <-chan struct{}               { return nil }

func TestEventStream_StalledClients_DelayOnlyStatesOfTheirKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var feed events.Feed
		feed.Add(1, []lease.Event{{Type: lease.EventGranted, Kind: lease.KindLock, Name: "team-a"}})
		node := newFakeNode()
		node.subscribe = func(_ context.Context, after *events.ID, f events.Filter) (events.Subscription, error) {
			return feed.Subscribe(emptyReplica{}, after, f), nil
		}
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
		time.Sleep(2 * httpapi.EventsKeepAliveInterval)
		if len(greedy) != 2 {
			t.Errorf("%d streams got a state or a keepalive, want 2", len(greedy))
		}
		if _, counted := s.rejected.Load("state_snapshots team"); !counted {
			t.Error("the closed streams were not counted")
		}
	})
}
