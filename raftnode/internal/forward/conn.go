package forward

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// errCut means that the connection failed after the request was sent.
var errCut = errors.New("the connection to the Raft leader failed")

// Conn is the connection to one Raft leader. All methods are safe for concurrent use.
type Conn struct {
	client  *Client
	Cluster string // the leader's
	leader  string
	Via     string // ID of the member through which it was made; empty: directly
	out     *frameWriter
	wg      sync.WaitGroup

	mu    sync.Mutex
	calls map[uint64]func(payload []byte, err error) // each called once, must not block
	last  uint64
	err   error
}

// newConn returns the Conn that uses an open connection to a Raft leader.
func (c *Client) newConn(conn net.Conn, h peer.Hello, via string) *Conn {
	l := &Conn{client: c, Cluster: h.ClusterID, leader: h.NodeID, Via: via, out: newFrameWriter(conn),
		calls: map[uint64]func([]byte, error){}}
	l.wg.Go(l.out.run)
	l.wg.Go(l.pingRegularly)
	l.wg.Go(l.read)
	return l
}

// read passes each response to its call, until the connection fails.
func (c *Conn) read() {
	in := bufio.NewReaderSize(idleTimeoutConn{c.out.conn}, 64<<10)
	for {
		call, kind, payload, err := readFrame(in)
		if err != nil {
			c.close(err)
			return
		}
		if done := c.drop(call); done != nil {
			done(payload, refusal(kind, payload))
		}
	}
}

// close fails all open calls with an error that wraps errCut. The error does not wrap err, because
// err may wrap ErrNotApplied, which is not true of a call that was sent.
func (c *Conn) close(err error) {
	c.out.fail(err)
	c.mu.Lock()
	if c.err == nil {
		c.err = fmt.Errorf("%w: %v", errCut, err)
	}
	calls := c.calls
	c.calls = map[uint64]func([]byte, error){}
	cut := c.err
	c.mu.Unlock()
	for _, done := range calls {
		done(nil, cut)
	}
}

// end is close, and waits for the goroutines of the connection.
func (c *Conn) end(err error) {
	c.close(err)
	c.wg.Wait()
}

func (c *Conn) isBroken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err != nil
}

// call sends a request. If it returns an error, nothing was sent and done is not called.
func (c *Conn) call(kind byte, payload []byte, done func(payload []byte, err error)) (uint64, error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return 0, fmt.Errorf("%w: %w", replica.ErrNotApplied, c.err)
	}
	c.last++
	id := c.last
	c.calls[id] = done
	c.mu.Unlock()
	if err := c.out.send(id, kind, payload); err != nil && c.drop(id) != nil {
		return 0, fmt.Errorf("%w: %w", replica.ErrNotApplied, err)
	}
	return id, nil
}

// drop removes a call, whose answer is then ignored, and returns its function; nil if the call is
// over.
func (c *Conn) drop(call uint64) (done func(payload []byte, err error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	done = c.calls[call]
	delete(c.calls, call)
	return done
}

// roundTrip sends a request and waits for its answer, or for the context. An error wraps
// replica.ErrNotApplied, or the outcome is unknown.
func (c *Conn) roundTrip(ctx context.Context, kind byte, request []byte) ([]byte, error) {
	type response struct {
		payload []byte
		err     error
	}
	if c.Via != "" {
		c.client.cfg.Relayed()
	}
	back := make(chan response, 1)
	call, err := c.call(kind, request, func(payload []byte, err error) { back <- response{payload, err} })
	if err != nil {
		return nil, err
	}
	select {
	case r := <-back:
		return r.payload, r.err
	case <-ctx.Done():
		c.drop(call)
		return nil, ctx.Err()
	}
}

// Propose sends a command and returns at once. p.Done gets its result. If Propose returns an error,
// nothing was sent, and p.Done is not called. p cannot be cancelled any more.
func (c *Conn) Propose(p *replica.Proposal) error {
	if c.Via != "" {
		c.client.cfg.Relayed()
	}
	p.Claim()
	_, err := c.call(frameCommand, p.Command, func(payload []byte, err error) {
		var res lease.Result
		if err == nil {
			err = lease.Decode(payload, &res)
		}
		p.Done(res, err)
	})
	return err
}

// Answer sends a query, and returns its answer. All errors wrap replica.ErrNotApplied.
func (c *Conn) Answer(ctx context.Context, q lease.Query) (a lease.Answer, err error) {
	payload, err := c.roundTrip(ctx, frameQuery, lease.Append(nil, &q))
	if err != nil {
		return a, fmt.Errorf("%w: %w", replica.ErrNotApplied, err)
	}
	err = lease.Decode(payload, &a)
	return a, err
}

// Watch calls notify when the Raft leader says that w is outdated, or when the connection fails.
// The caller must call stop.
func (c *Conn) Watch(w replica.Watch, notify func()) (stop func()) {
	call, err := c.call(frameWatch, toJSON(w), func([]byte, error) { notify() })
	if err != nil {
		notify()
		return func() {}
	}
	return func() {
		c.drop(call)
		c.out.send(call, frameUnwatch, nil)
	}
}

// Remove asks the Raft leader to remove a member. It returns when that is done. An error wraps
// replica.ErrNotApplied, or the outcome is unknown.
func (c *Conn) Remove(ctx context.Context, id string) error {
	_, err := c.roundTrip(ctx, frameRemove, []byte(id))
	return err
}
