package events

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// fakeReplica is a Replica with an empty state.
type fakeReplica struct {
	fresh time.Time
	down  chan struct{}
}

func (r *fakeReplica) Snapshot(read func()) lease.Snapshot { read(); return lease.New().Snapshot() }
func (r *fakeReplica) ClusterID() string                   { return testClusterID }
func (r *fakeReplica) LastCaughtUp() time.Time             { return r.fresh }
func (r *fakeReplica) Down() <-chan struct{}               { return r.down }

func TestSubscription_ReplicaStops_ReturnsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		r := &fakeReplica{down: make(chan struct{})}
		s := f.Subscribe(r, nil, Filter{})
		if d, err := s.Next(t.Context()); err != nil || d.Snapshot == nil {
			t.Fatalf("%+v, %v", d, err)
		}
		errc := make(chan error, 1)
		go func() { _, err := s.Next(context.Background()); errc <- err }()
		synctest.Wait()
		close(r.down)
		if err := <-errc; !errors.Is(err, ErrReplicaStopped) {
			t.Errorf("while waiting: %v", err)
		}
		f.Reset(0) // the state of a stopped replica may be empty
		f.Add(1, []lease.Event{grantedEvent("a")})
		if d, err := s.Next(t.Context()); !errors.Is(err, ErrReplicaStopped) {
			t.Errorf("afterwards: %+v, %v", d, err)
		}
		if d, err := f.Subscribe(r, nil, Filter{}).Next(t.Context()); !errors.Is(err, ErrReplicaStopped) {
			t.Errorf("a new subscription: %+v, %v", d, err)
		}
	})
}

func TestSubscription_EventsNotRead_AgeGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		r := &fakeReplica{fresh: time.Now(), down: make(chan struct{})}
		s := f.Subscribe(r, nil, Filter{})
		if _, err := s.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
		if age := s.Staleness(); age != 0 {
			t.Errorf("staleness of an up-to-date subscription = %v, want 0", age)
		}
		f.Add(1, []lease.Event{grantedEvent("a")})
		time.Sleep(time.Minute)
		r.fresh = time.Now()
		if age := s.Staleness(); age != time.Minute {
			t.Errorf("with an event that was not read: %v old", age)
		}
		if _, err := s.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
		if age := s.Staleness(); age != 0 {
			t.Errorf("after the event: %v old", age)
		}
	})
}

// While a busy cluster changes other resources, the subscriber's position would soon be evicted from the feed.
func TestSubscription_FilterExcludesMany_ReturnsPosition(t *testing.T) {
	var f Feed
	others := func(e string) bool { return e != "other" }
	s := f.Subscribe(&fakeReplica{down: make(chan struct{})}, &ID{}, Filter{AllowsName: others})
	for i := range uint64(2*filteredEventsPerPositionUpdate + 10) {
		f.Add(i+1, []lease.Event{grantedEvent("other")})
	}
	for want := uint64(filteredEventsPerPositionUpdate); want <= 2*filteredEventsPerPositionUpdate; want += filteredEventsPerPositionUpdate {
		if d, err := s.Next(t.Context()); err != nil || len(d.Events) > 0 || d.Position != (ID{want, 1}) {
			t.Errorf("%+v, %v; want the position after %d events", d, err, want)
		}
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if d, err := s.Next(canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("after all events: %+v, %v", d, err)
	}
}
