package httpapi_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/service"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/events"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// newProxyNode returns a node without a replica. dial connects it to the members.
func newProxyNode(dial func(ctx context.Context, member string) (net.Conn, error), members ...string) *fakeNode {
	n := newFakeNode()
	n.status.MembershipRole = raftnode.Proxy
	n.members, n.dial = members, dial
	n.subscribe = func(context.Context, *events.PublicID, events.Filter) (events.Subscription, error) {
		return nil, raftnode.ErrNoReplica
	}
	return n
}

// dialMembers returns a dial function for a proxy node. The member "gone" is unreachable, and h serves all others.
func dialMembers(t *testing.T, h http.Handler) func(context.Context, string) (net.Conn, error) {
	dial := serveHandler(t, h, nil)
	return func(_ context.Context, member string) (net.Conn, error) {
		if member == "gone" {
			return nil, errors.New("no route to host")
		}
		return dial(), nil
	}
}

// proxyFor returns a proxy node that passes on a member's events. Call it in a synctest bubble.
func proxyFor(t *testing.T, member *fakeNode) *fakeNode {
	return newProxyNode(dialMembers(t, newAPI(httpapi.Config{Node: member}).UpstreamEventsHandler()), "gone", "member")
}

func getEvents(n *fakeNode, header ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), formRequest("GET", "/v1/events", "")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	httpapi.New(httpapi.Config{Node: n}).Handler().ServeHTTP(w, r)
	return w
}

func TestEvents_Proxy_RespondsLikeMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, accept := range []string{"*/*", "text/event-stream"} {
			var after atomic.Pointer[events.PublicID]
			event := events.Event{ID: events.ID{Index: 915, Ordinal: 1},
				Event: lease.Event{Type: lease.EventGranted, Kind: lease.KindLock, Name: "a", Owner: "o", Token: 5}}
			member := nodeWithDeliveries(events.Delivery{Snapshot: snapshotWithLocks(t, 3000), Position: events.ID{Index: 914}},
				events.Delivery{Events: []events.Event{event}})
			inner := member.subscribe
			member.subscribe = func(ctx context.Context, id *events.PublicID, f events.Filter) (events.Subscription, error) {
				after.Store(id)
				return inner(ctx, id, f)
			}
			got := getEvents(proxyFor(t, member), "Accept", accept, "Last-Event-Id", "913.1")
			if id := after.Load(); id == nil || id.String() != "913.1" {
				t.Errorf("the member resumes after %v", id)
			}
			want := getEvents(nodeWithDeliveries(events.Delivery{Snapshot: snapshotWithLocks(t, 3000), Position: events.ID{Index: 914}},
				events.Delivery{Events: []events.Event{event}}), "Accept", accept)
			if got.Code != 200 || got.Body.String() != want.Body.String() || !strings.Contains(got.Body.String(), `"915.1"`) {
				t.Errorf("%s: proxy responded %d with %d bytes, want the member's %d bytes", accept, got.Code, got.Body.Len(),
					want.Body.Len())
			}
			for _, name := range []string{"Content-Type", "Sidelock-Index", "Sidelock-Node"} {
				if g, w := got.Header().Get(name), want.Header().Get(name); g != w || g == "" {
					t.Errorf("%s: %s is %q at the proxy and %q at the member", accept, name, g, w)
				}
			}
		}
	})
}

func TestEvents_ProxyWithoutMember_ReturnsHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := dialMembers(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		for _, c := range []struct {
			members []string
			status  int
			code    string
		}{
			{nil, 503, "not_ready"},
			{[]string{"gone"}, 503, "not_ready"},
			{[]string{"full", "gone"}, 429, "overloaded"},
		} {
			w := getEvents(newProxyNode(dial, c.members...))
			if w.Code != c.status || !strings.Contains(w.Body.String(), `"`+c.code+`"`) ||
				!strings.Contains(w.Body.String(), "retry shortly") {
				t.Errorf("%v: %d %s", c.members, w.Code, w.Body)
			}
		}
	})
}

// withSimulatedProxy calls f with a proxy node that passes on a member's events over a simulated network, in fake time.
func withSimulatedProxy(t *testing.T, sub func() events.Subscription,
	f func(t *testing.T, agent *fakeNode, network *simnet.Net)) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New()
		defer network.Close()
		l, err := network.Host("member").Listen("member:1")
		if err != nil {
			t.Fatal(err)
		}
		member := newFakeNode()
		member.subscribe = func(context.Context, *events.PublicID, events.Filter) (events.Subscription, error) {
			return sub(), nil
		}
		s := httpapi.NewServer(httpapi.New(httpapi.Config{Node: member}).UpstreamEventsHandler(), nil, nil)
		go func() { _ = s.Serve(l) }()
		defer s.Close()
		f(t, newProxyNode(func(ctx context.Context, _ string) (net.Conn, error) {
			return network.Host("proxy").Dial(ctx, "member:1")
		}, "member"), network)
	})
}

// staleSubscription is a subscription on a member that is partitioned from its cluster.
type staleSubscription struct{ fakeSubscription }

func (staleSubscription) Staleness() time.Duration { return time.Hour }

// This test also checks that the client receives the events that the member does have.
func TestEvents_StaleMember_ClosesProxyStream(t *testing.T) {
	sub := func() events.Subscription {
		s := staleSubscription{fakeSubscription{make(chan events.Delivery, 3)}}
		for i := range uint32(3) {
			s.deliveries <- events.Delivery{Events: []events.Event{{ID: events.ID{Index: 915, Ordinal: i + 1},
				Event: lease.Event{Type: lease.EventGranted, Kind: lease.KindLock, Name: "a"}}}}
		}
		return s
	}
	withSimulatedProxy(t, sub, func(t *testing.T, agent *fakeNode, _ *simnet.Net) {
		begun := time.Now()
		w := getEvents(agent)
		if took := time.Since(begun); took > 2*httpapi.EventsKeepAliveInterval {
			t.Errorf("stream closed after %v, outside the expected time", took)
		}
		if events, signs := strings.Count(w.Body.String(), "granted"), strings.Count(w.Body.String(), "keepalive"); events != 3 ||
			signs != 1 {
			t.Errorf("got %d events and %d keepalives, want 3 and 1: %s", events, signs, w.Body)
		}
	})
}

// The member becomes unreachable without closing the connection. The client then resumes its stream.
func TestEvents_UnreachableMember_ClosesProxyStream(t *testing.T) {
	sub := func() events.Subscription { return fakeSubscription{make(chan events.Delivery)} } // only keepalives
	withSimulatedProxy(t, sub, func(t *testing.T, agent *fakeNode, network *simnet.Net) {
		time.AfterFunc(time.Minute, func() { network.Partition("proxy", "member") })
		begun := time.Now()
		w := getEvents(agent)
		if took := time.Since(begun); took < time.Minute || took > time.Minute+2*httpapi.EventsKeepAliveInterval {
			t.Errorf("stream closed after %v, outside the expected time", took)
		}
		if n := strings.Count(w.Body.String(), "keepalive"); n < 3 {
			t.Errorf("%d signs of life: %s", n, w.Body)
		}
		network.HealAll()
	})
}

// None of the proxy's members responds at all.
func TestEvents_AllMembersUnreachable_RespondsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dialing atomic.Int32
		agent := newProxyNode(func(ctx context.Context, _ string) (net.Conn, error) {
			dialing.Add(1)
			defer dialing.Add(-1)
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-time.After(2 * time.Minute): // TCP gives up
				return nil, errors.New("timed out")
			}
		}, "a", "b", "c", "d", "e")
		begun := time.Now()
		w := getEvents(agent)
		if took := time.Since(begun); took > service.Timeout || w.Code != 503 {
			t.Errorf("%d after %v", w.Code, took)
		}
		synctest.Wait()
		if n := dialing.Load(); n > 0 {
			t.Errorf("the proxy still dials %d members", n)
		}
	})
}

// An older member would reject an ID that names a cluster, and the client would retry it forever.
func TestEvents_Proxy_DropsIDOfOtherCluster(t *testing.T) {
	const own, other = "913.1-3f2a9c1e", "913.1-00000000"
	for _, c := range []struct{ query, header, want string }{
		{"&after=913.1", "", "913.1"},
		{"&after=" + own, "", own},
		{"&after=" + other, own, own},
		{"&after=" + other, "", ""},
		{"&after=" + own, other, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			member, got := nodeWithDeliveries(), "no request"
			subscribe := member.subscribe
			member.subscribe = func(ctx context.Context, id *events.PublicID, f events.Filter) (events.Subscription, error) {
				if got = f.Prefix; id != nil {
					got += id.String()
				}
				return subscribe(ctx, id, f)
			}
			proxy := proxyFor(t, member)
			proxy.status.ClusterID = "3f2a9c1e-77b0"
			r := formRequest("GET", "/v1/events?prefix=app/"+c.query, "")
			if c.header != "" {
				r.Header.Set("Last-Event-ID", c.header)
			}
			httpapi.New(httpapi.Config{Node: proxy}).Handler().ServeHTTP(httptest.NewRecorder(), r)
			if got != "app/"+c.want {
				t.Errorf("%+v: the member got %q", c, got)
			}
		})
	}
}
