package consul

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/chaos"
)

const (
	key = "app/leader"
	ttl = 10 * time.Second // the shortest that Consul allows
	// An expired session ends ttl after its last renewal, and its keys stay closed for five more
	// seconds. A waiting client then tries again within five seconds.
	takeover = ttl + 15*time.Second
)

// beliefs records which clients believe that they hold the lock.
type beliefs struct {
	t       *testing.T
	mu      sync.Mutex
	holders map[*contender]bool
	grants  chan *contender
}

func (b *beliefs) begin(c *contender) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for other := range b.holders {
		b.t.Errorf("the client at %s believes that it holds the lock, and so does the one at %s",
			c.node.Name, other.node.Name)
	}
	b.holders[c] = true
	b.grants <- c
}

func (b *beliefs) end(c *contender) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.holders, c)
}

// next returns the next client that is granted the lock.
func (b *beliefs) next(within time.Duration) *contender {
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
	beliefs *beliefs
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

// contend starts one contender at each node.
func contend(t *testing.T, nodes []*chaos.Node, options api.LockOptions) *beliefs {
	t.Helper()
	b := &beliefs{t: t, holders: map[*contender]bool{}, grants: make(chan *contender, 100)}
	for _, n := range nodes {
		c := &contender{node: n, beliefs: b,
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
	c.beliefs.begin(c)
	select {
	case <-lost:
		c.beliefs.end(c)
		close(c.lost)
	case <-c.ctx.Done():
		c.beliefs.end(c)
	case <-c.release:
		c.beliefs.end(c)
	}
	if err := lock.Unlock(); err != nil && c.ctx.Err() == nil {
		c.beliefs.t.Logf("unlock: %v", err)
	}
}

// hears waits until the client says that the lock is lost.
func (c *contender) hears(within time.Duration) {
	c.beliefs.t.Helper()
	select {
	case <-c.lost:
	case <-time.After(within):
		c.beliefs.t.Fatalf("the holder was not told within %v that the lock is lost", within)
	}
}
