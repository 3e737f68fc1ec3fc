package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
)

func newLaggingSidecar(t *testing.T) (*sharedSidecar, *fakeNode) {
	node := newStateNode(1, func(context.Context, *lease.QueryResult) {})
	node.lagging.Store(true)
	return newSharedSidecar(t, node, 0), node.fakeNode
}

func TestThrottle_ReplicaLags_LimitsRequestsAndBytes(t *testing.T) {
	for _, tt := range []struct {
		method, target, body string
		atLeast, atMost      int // requests in 100 ms
	}{
		{"GET", "/v1/locks/team-a", "", 50, 62},
		{"GET", "/v1/values/team-a%2F0", "", 6, 9},
		{"PUT", "/v1/values/team-a%2F0", "value=" + strings.Repeat("v", lease.MaxLockValueBytes), 6, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newLaggingSidecar(t)
			count := 0
			for start := time.Now(); time.Since(start) < 100*time.Millisecond && count <= tt.atMost; count++ {
				if w := s.do(greedyKey, formRequest(tt.method, tt.target, tt.body)); w.Code != http.StatusOK {
					t.Fatalf("%s: status %d: %s", tt.target, w.Code, w.Body)
				}
			}
			if count < tt.atLeast || count > tt.atMost {
				t.Errorf("%s: served %d requests, want %d to %d", tt.target, count, tt.atLeast, tt.atMost)
			}
		})
	}
}

func TestThrottle_KeyExceedsRate_KeepsItsLocksAndDelaysNoOtherKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newLaggingSidecar(t)
		const lock = "/v1/locks/team-a"
		s.flood(1100, greedyKey, "GET", lock) // more than two seconds' worth
		s.wantServedAtOnce(victimKey, formRequest("GET", lock, ""))
		for _, method := range []string{"PUT", "DELETE"} {
			s.wantServedAtOnce(greedyKey, formRequest(method, lock+"?lease=lease-of-the-greedy-key", ""))
		}

		w := s.do(greedyKey, formRequest("GET", lock, ""))
		_, counted := s.rejected.Load("requests_during_replica_lag team")
		if w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" || !counted {
			t.Errorf("got %d %v and counted=%t, want a counted 429 with Retry-After", w.Code, w.Header(), counted)
		}
	})
}

func TestThrottle_ReplicaCatchesUp_ReleasesWaitingRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := newLaggingSidecar(t)
		s.flood(1100, greedyKey, "GET", "/v1/locks/team-a") // more than two seconds' worth
		node.lagging.Store(false)
		s.wantServedAtOnce(greedyKey, formRequest("GET", "/v1/locks/team-a", ""))
		time.Sleep(time.Minute)
		if _, rejected := s.rejected.Load("requests_during_replica_lag team"); rejected {
			t.Error("a request was rejected after the replica had caught up")
		}
	})
}

func TestThrottle_NoKeys_DoesNotApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node := newLaggingSidecar(t)
		handler := newAPI(httpapi.Config{Node: node}).Handler()
		start := time.Now()
		for range 20 {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, formRequest("GET", "/v1/locks/a", ""))
			if w.Code != http.StatusOK || time.Since(start) > 0 {
				t.Fatalf("status %d after %v", w.Code, time.Since(start))
			}
		}
	})
}

func TestThrottle_SingleKey_DoesNotApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := newLaggingSidecar(t)
		keyring := newKeyring(t, `keys: [{name: team, key: `+greedyKey+`, verbs: [read], prefixes: ["*"]}]`)
		s.handler = newAPI(httpapi.Config{Node: node, Keys: keyring}).Handler()
		for range 20 {
			s.wantServedAtOnce(greedyKey, formRequest("GET", "/v1/locks/a", ""))
		}
	})
}

func TestThrottle_EventsExceedRate_OnlyTheirKeyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := nodeWithFeed()
		s := newSharedSidecar(t, node, 0)
		reading := make(chan struct{})
		close(reading)
		greedy := s.stallEvents(greedyKey, "/v1/events", reading)
		victim := s.stallEvents(victimKey, "/v1/events?prefix=pay", reading)
		wantEvents := func(w *httptest.ResponseRecorder, want int) {
			t.Helper()
			if got := strings.Count(w.Body.String(), `"granted"`); got != want {
				t.Errorf("got %d events, want %d", got, want)
			}
		}
		node.lagging.Store(true)
		for i := range uint64(2) {
			node.feed.Add(i+1, []lease.Event{
				{Type: lease.EventGranted, Kind: lease.KindElection, Name: "team-a", ClaimValue: strings.Repeat("v", 1<<19)},
				{Type: lease.EventGranted, Kind: lease.KindLock, Name: "pay"},
			})
			synctest.Wait()
		}
		wantEvents(greedy, 1)
		wantEvents(victim, 2)
		node.lagging.Store(true) // the stream loads this, which orders its next write after the reads above
		time.Sleep(time.Second)
		synctest.Wait()
		wantEvents(greedy, 2)
	})
}

func TestThrottle_EventsExceedRate_TheirKeyCanStillAcquire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := nodeWithFeed()
		s := newSharedSidecar(t, node, 0)
		reading := make(chan struct{})
		close(reading)
		for range 10 {
			s.stallEvents(victimKey, "/v1/events", reading)
		}
		node.lagging.Store(true)
		node.feed.Add(1, []lease.Event{
			{Type: lease.EventGranted, Kind: lease.KindElection, Name: "pay", ClaimValue: strings.Repeat("v", 1<<19)},
		})
		synctest.Wait()
		s.wantServedAtOnce(victimKey, formRequest("POST", "/v1/locks/pay", ""))
	})
}
