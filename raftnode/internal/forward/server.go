package forward

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Server serves other sidecars when this node is the Raft leader. All fields are required. All methods are
// safe for concurrent use.
type Server struct {
	Peers   *peers.Table
	Replica *replica.Replica
	// Remove removes a member, and returns when that is done.
	Remove func(ctx context.Context, id string) error
}

type serverConn struct {
	*Server
	hello   peer.Hello
	out     *frameWriter
	ctx     context.Context
	calls   atomic.Int64 // number of open calls that have a goroutine
	wg      sync.WaitGroup
	watches map[uint64]*replica.Watcher // by call number; used only by the goroutine that reads
}

// Serve answers one connection until it fails, or until ctx ends.
func (s *Server) Serve(ctx context.Context, conn net.Conn, h peer.Hello) {
	ctx, cancel := context.WithCancel(ctx)
	s.Peers.Connected(h)
	defer s.Peers.Disconnected(h)
	c := &serverConn{Server: s, hello: h, out: newFrameWriter(conn), ctx: ctx, watches: map[uint64]*replica.Watcher{}}
	c.wg.Go(c.out.run)
	c.out.fail(c.read(bufio.NewReaderSize(idleTimeoutConn{conn}, 64<<10)))
	cancel()
	for _, w := range c.watches {
		s.Replica.Watchers.Remove(w)
	}
	c.wg.Wait()
}

func (c *serverConn) read(in *bufio.Reader) error {
	for {
		call, kind, payload, err := readFrame(in)
		if err != nil {
			return err
		}
		c.dispatch(call, kind, payload)
	}
}

func (c *serverConn) dispatch(call uint64, kind byte, payload []byte) {
	switch kind {
	case frameCommand:
		c.command(call, payload)
	case frameQuery:
		c.background(call, func() ([]byte, error) { return c.query(payload) })
	case frameWatch:
		c.watch(call, payload)
	case frameUnwatch:
		if w := c.watches[call]; w != nil {
			c.Replica.Watchers.Remove(w)
			delete(c.watches, call)
		}
	case frameRemove:
		c.background(call, func() ([]byte, error) { return nil, c.Remove(c.ctx, string(payload)) })
	case frameNews:
		changed := c.Peers.Changed()
		c.background(call, func() ([]byte, error) {
			select {
			case <-changed:
				return nil, nil
			case <-c.ctx.Done():
				return nil, replica.ErrNotLeader // an answer would make the caller ask again at once
			}
		})
	case frameEcho:
		c.answer(call, payload, nil)
	case framePing:
		answer, err := c.ping(payload)
		c.answer(call, answer, err)
	default:
		c.answer(call, nil, errUnknownRequest)
	}
}

func (c *serverConn) answer(call uint64, payload []byte, err error) {
	kind := frameAnswer
	if err != nil {
		kind, payload = errorFrame(err)
	}
	c.out.send(call, kind, payload)
}

// background answers a call in a goroutine, because the answer takes a while.
func (c *serverConn) background(call uint64, serve func() ([]byte, error)) {
	if c.calls.Load() > maxCalls {
		c.answer(call, nil, replica.ErrQueueFull)
		return
	}
	c.calls.Add(1)
	c.wg.Go(func() {
		defer c.calls.Add(-1)
		payload, err := serve()
		c.answer(call, payload, err)
	})
}

// command adds a command to the next batch. It decodes the command first, because all nodes must be
// able to decode the log. Only the Raft leader itself proposes a bootstrap, which has no session.
func (c *serverConn) command(call uint64, payload []byte) {
	var cmd lease.Command
	if lease.Decode(payload, &cmd) != nil || cmd.Op == lease.OpConfigure && cmd.Session == 0 {
		c.answer(call, nil, errUnknownRequest)
		return
	}
	p := &replica.Proposal{Command: payload, Done: func(res lease.Result, err error) {
		c.answer(call, lease.Append(nil, &res), err)
	}}
	push := func(l *replica.Leadership) {
		err := replica.ErrNotLeader
		if l != nil {
			err = l.Push(p, replica.RankOf(&cmd))
		}
		if err != nil {
			c.answer(call, nil, err)
		}
	}
	if l := c.Replica.Leading(); l != nil {
		push(l)
		return
	}
	c.wg.Go(func() { push(c.leadership()) })
}

// leadership returns the leadership of this node; nil if it does not lead. If the node has just
// been elected, leadership waits until it is ready to serve: a refusal would cost the caller a
// pause before its next try.
func (c *serverConn) leadership() *replica.Leadership {
	ctx, cancel := context.WithTimeout(c.ctx, prepareTimeout)
	defer cancel()
	for {
		changed := c.Peers.LeaderChange.Wait()
		if l := c.Replica.Leading(); l != nil || !c.Replica.IsRaftLeader() || ctx.Err() != nil {
			return l
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *serverConn) query(payload []byte) ([]byte, error) {
	var q lease.Query
	if lease.Decode(payload, &q) != nil {
		return nil, errUnknownRequest
	}
	l := c.leadership()
	if l == nil {
		return nil, replica.ErrNotLeader
	}
	a, err := l.Answer(c.ctx, q)
	return lease.Append(nil, &a), err
}

// watch registers before it reads the state, so that it misses no change in between. The caller may
// then get two answers, and ignores the second one. The watch lasts until frameUnwatch.
func (c *serverConn) watch(call uint64, payload []byte) {
	var w replica.Watch
	if json.Unmarshal(payload, &w) != nil || w.Space != lease.Locks && w.Space != lease.Elections {
		c.answer(call, nil, errUnknownRequest)
		return
	}
	notify := func() { c.answer(call, nil, nil) }
	c.watches[call] = c.Replica.Watchers.Add(w, notify)
	if c.Replica.Leading() == nil || c.Replica.Outdated(w) {
		notify()
	}
}

// Admit refuses a node whose release does not know the features of the group, a node that uses the name of
// another live node, and further nodes in a group of MaxSidecars. Only the Raft leader checks the last two.
func (s *Server) Admit(h peer.Hello) (peer.Code, string) {
	table := s.Peers
	view := table.View()
	if level := s.Replica.Level(); lease.Level(h.About.Level) < level {
		return peer.CodeVersion, "the group uses features of sidelock " + level.Release() +
			", which this sidecar does not know: upgrade it"
	}
	if !s.Replica.IsRaftLeader() || view == nil || table.Get(h.NodeID).Conn.Open > 0 {
		return "", ""
	}
	for _, other := range view.Nodes {
		if other.Name == h.Name && other.ID != h.NodeID && !table.IsSilent(table.Silence(other, true)) {
			return peer.CodeNameInUse, "the name " + h.Name + " is in use by node " + other.ID + " at " + other.Address +
				", which is alive: give each sidecar its own --node; if that one is gone, this one is taken in a moment"
		}
	}
	if isFull(table, view, h.NodeID) {
		return peer.CodeGroupFull, fmt.Sprintf("the group has its limit of %d sidecars: stop some, let applications share one, "+
			"or start another group", MaxSidecars)
	}
	return "", ""
}

// isFull reports whether the group has no room for a node that is not connected. Sidecars in the view
// always have room: they are members, or were connected to the last Raft leader and keep locks.
func isFull(table *peers.Table, view *peers.View, id string) bool {
	return table.CountConnected() >= MaxSidecars && view.Get(id).ID == ""
}
