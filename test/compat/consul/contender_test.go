package consul

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/history"
)

const (
	key = "app/leader"
	ttl = 10 * time.Second // the shortest that Consul allows
	// An expired session ends ttl after its last renewal, and its keys stay closed for five more
	// seconds. A waiting client then tries again within five seconds.
	takeover = ttl + 15*time.Second
)

// contest is a set of clients that contend for one lock.
type contest struct {
	t        *testing.T
	recorder history.Recorder
	grants   chan *contender
}

// next returns the next client that is granted the lock.
func (b *contest) next(within time.Duration) *contender {
	b.t.Helper()
	select {
	case c := <-b.grants:
		return c
	case <-time.After(within):
		b.t.Fatalf("nobody was granted the lock within %v", within)
		return nil
	}
}

// contender is a process with a Consul client beside a sidecar. It holds the lock until told
// otherwise.
type contender struct {
	node    *chaos.Node
	contest *contest
	ctx     context.Context // of the process
	kill    context.CancelFunc
	release chan struct{}
	lost    chan struct{} // closed when the client says so
	ended   chan struct{}
}

var errKilled = errors.New("the process was killed")

// RoundTrip lets nothing out of a process that was killed, and no answer in.
func (c *contender) RoundTrip(r *http.Request) (*http.Response, error) {
	if c.ctx.Err() != nil {
		return nil, errKilled
	}
	ctx, cancel := context.WithCancel(r.Context())
	context.AfterFunc(c.ctx, cancel)
	return http.DefaultTransport.RoundTrip(r.WithContext(ctx))
}

// contend starts one contender at each node. The test fails if two of them ever hold the lock at once.
func contend(t *testing.T, nodes []*chaos.Node, options api.LockOptions) *contest {
	t.Helper()
	b := &contest{t: t, grants: make(chan *contender, 100)}
	t.Cleanup(func() { // runs after the cleanups below have stopped the contenders
		for _, violation := range history.CheckHolderLimit(b.recorder.Intervals()) {
			t.Error(violation)
		}
	})
	for _, n := range nodes {
		c := &contender{node: n, contest: b,
			release: make(chan struct{}), lost: make(chan struct{}), ended: make(chan struct{})}
		c.ctx, c.kill = context.WithCancel(context.Background())
		client, err := api.NewClient(&api.Config{Address: n.API, HttpClient: &http.Client{Transport: c}})
		if err != nil {
			t.Fatal(err)
		}
		lock, err := client.LockOpts(&options)
		if err != nil {
			t.Fatal(err)
		}
		go c.run(lock)
		t.Cleanup(func() { c.kill(); <-c.ended })
	}
	return b
}

// run locks once, and keeps the lock until it is lost or to be released.
func (c *contender) run(lock *api.Lock) {
	defer close(c.ended)
	var lost <-chan struct{}
	for lost == nil {
		var err error
		if lost, err = lock.Lock(c.ctx.Done()); c.ctx.Err() != nil {
			return
		}
		if err != nil { // as when its sidecar is down
			select {
			case <-time.After(100 * time.Millisecond):
			case <-c.ctx.Done():
				return
			}
		}
	}
	extend := c.contest.recorder.Begin(key, "the client at "+c.node.Name, 0)
	c.contest.grants <- c
	select {
	case <-lost:
		extend()
		close(c.lost)
	case <-c.ctx.Done():
		extend()
	case <-c.release:
		extend()
	}
	if err := lock.Unlock(); err != nil && c.ctx.Err() == nil {
		c.contest.t.Logf("unlock: %v", err)
	}
}

// hears waits until the client says that the lock is lost.
func (c *contender) hears(within time.Duration) {
	c.contest.t.Helper()
	select {
	case <-c.lost:
	case <-time.After(within):
		c.contest.t.Fatalf("the holder was not told within %v that the lock is lost", within)
	}
}
