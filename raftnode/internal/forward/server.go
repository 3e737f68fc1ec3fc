package forward

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

const (
	// MaxConnectedNodes is the maximum number of other nodes that may be connected to the leader. It is lower than
	// peer.DefaultMaxConns and lease.MaxSessions, which leaves capacity for members, probes and restarted nodes.
	MaxConnectedNodes = 800

	maxAsyncRequestsPerConn = 1 << 15                // limit on the slow requests in progress on one connection
	leaderReadyTimeout      = 100 * time.Millisecond // how long a request waits for a new leader to become ready
)

// Server handles requests forwarded by other nodes while this node is the leader. All exported fields are required.
// All methods are safe for concurrent use.
type Server struct {
	Peers   *peers.Table
	Replica *replica.Replica
	// RemoveMember removes a member and blocks until it has been removed.
	RemoveMember func(ctx context.Context, id string) error

	cache pongCache
}

// serverConn is the leader's side of one forwarding connection.
type serverConn struct {
	*Server
	hello             peer.Hello
	writer            *frameWriter
	ctx               context.Context
	asyncRequestCount atomic.Int64 // number of requests running in their own goroutine
	wg                sync.WaitGroup
	watches           map[uint64]*replica.Watcher // by request ID; owned by the readLoop goroutine
	fullView          fullViewTransfer            // owned by the readLoop goroutine
}

// Serve handles the requests on one connection until the connection fails. Canceling ctx cancels the requests in
// progress.
func (s *Server) Serve(ctx context.Context, conn net.Conn, h peer.Hello) {
	ctx, cancel := context.WithCancel(ctx)
	s.Peers.RecordConnOpened(h)
	defer s.Peers.RecordConnClosed(h)
	c := &serverConn{Server: s, hello: h, writer: newFrameWriter(conn), ctx: ctx, watches: map[uint64]*replica.Watcher{}}
	c.wg.Go(c.writer.run)
	c.writer.closeWithError(c.readLoop(bufio.NewReaderSize(idleTimeoutConn{conn}, readBufferSize)))
	cancel()
	for _, w := range c.watches {
		s.Replica.Watchers.Remove(w)
	}
	c.wg.Wait()
}

func (c *serverConn) readLoop(in *bufio.Reader) error {
	for {
		id, kind, payload, err := readFrame(in)
		if err != nil {
			return err
		}
		c.dispatch(id, kind, payload)
	}
}

func (c *serverConn) dispatch(id uint64, kind byte, payload []byte) {
	switch kind {
	case frameCommand:
		c.handleCommand(id, payload)
	case frameQuery:
		c.serveAsync(id, func() ([]byte, error) { return c.handleQuery(payload) })
	case frameWatch:
		c.handleWatch(id, payload)
	case frameUnwatch:
		if w := c.watches[id]; w != nil {
			c.Replica.Watchers.Remove(w)
			delete(c.watches, id)
		}
	case frameRemoveMember:
		c.serveAsync(id, func() ([]byte, error) { return nil, c.RemoveMember(c.ctx, string(payload)) })
	case frameAwaitClusterUpdate:
		changed := c.Peers.ViewOrConnChanged()
		c.serveAsync(id, func() ([]byte, error) {
			select {
			case <-changed:
				return nil, nil
			case <-c.ctx.Done():
				return nil, replica.ErrNotLeader // a success would make the caller poll again immediately
			}
		})
	case frameEcho:
		c.respond(id, payload, nil)
	case framePing:
		resp, err := c.handlePing(payload)
		c.respond(id, resp, err)
	default:
		c.respond(id, nil, errUnknownRequest)
	}
}

func (c *serverConn) respond(id uint64, payload []byte, err error) {
	kind := frameOK
	if err != nil {
		kind, payload = errorFrame(err)
	}
	c.writer.send(id, kind, payload)
}

// serveAsync handles a slow request in its own goroutine.
func (c *serverConn) serveAsync(id uint64, serve func() ([]byte, error)) {
	if c.asyncRequestCount.Load() > maxAsyncRequestsPerConn {
		c.respond(id, nil, replica.ErrQueueFull)
		return
	}
	c.asyncRequestCount.Add(1)
	c.wg.Go(func() {
		defer c.asyncRequestCount.Add(-1)
		payload, err := serve()
		c.respond(id, payload, err)
	})
}

// handleCommand queues a forwarded command for the next batch of log entries.
//
// It rejects a command that it cannot decode, because such an entry would stop every node that tried to apply
// it. It also rejects an OpConfigure command without a session, which only the leader itself may propose.
func (c *serverConn) handleCommand(id uint64, payload []byte) {
	var cmd lease.Command
	if lease.DecodeMessage(payload, &cmd) != nil || cmd.Op == lease.OpConfigure && cmd.Session == 0 {
		c.respond(id, nil, errUnknownRequest)
		return
	}
	p := &replica.Proposal{Command: payload, OnResult: func(res lease.Result, err error) {
		c.respond(id, lease.AppendMessage(nil, &res), err)
	}}
	push := func(l *replica.LeaderTerm) {
		err := replica.ErrNotLeader
		if l != nil {
			err = l.Push(p, replica.QueueOptionsFor(&cmd))
		}
		if err != nil {
			c.respond(id, nil, err)
		}
	}
	if l := c.Replica.ActiveLeaderTerm(); l != nil {
		push(l)
		return
	}
	c.wg.Go(func() { push(c.awaitLeaderTerm()) })
}

// awaitLeaderTerm returns this node's current term as leader, or nil if it is not the leader. If the node has
// just been elected and is not ready to serve yet, awaitLeaderTerm waits for up to leaderReadyTimeout. That is
// usually faster than rejecting the request and letting the caller retry after a backoff.
func (c *serverConn) awaitLeaderTerm() *replica.LeaderTerm {
	ctx, cancel := context.WithTimeout(c.ctx, leaderReadyTimeout)
	defer cancel()
	for {
		changed := c.Peers.LeaderChange.Changed()
		if l := c.Replica.ActiveLeaderTerm(); l != nil || !c.Replica.IsRaftLeader() || ctx.Err() != nil {
			return l
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *serverConn) handleQuery(payload []byte) ([]byte, error) {
	var q lease.Query
	if lease.DecodeMessage(payload, &q) != nil {
		return nil, errUnknownRequest
	}
	l := c.awaitLeaderTerm()
	if l == nil {
		return nil, replica.ErrNotLeader
	}
	a, err := l.Query(c.ctx, q)
	return lease.AppendMessage(nil, &a), err
}

// handleWatch registers a watch and responds when the watched state changes. The watch stays registered until
// frameUnwatch arrives.
//
// The watch is registered before the current state is checked, so that no change in between is missed. Both
// steps may trigger a response, in which case the caller ignores the second one.
func (c *serverConn) handleWatch(id uint64, payload []byte) {
	var w replica.Watch
	if json.Unmarshal(payload, &w) != nil || w.ResourceKind != lease.KindLock && w.ResourceKind != lease.KindElection {
		c.respond(id, nil, errUnknownRequest)
		return
	}
	notify := func() { c.respond(id, nil, nil) }
	c.watches[id] = c.Replica.Watchers.Add(w, notify)
	if c.Replica.ActiveLeaderTerm() == nil || c.Replica.IsWatchOutdated(w) {
		notify()
	}
}

// AdmitPeer decides whether to accept a connection from another node. It returns a rejection code and a message, or
// empty strings to accept.
//
// Every node rejects a peer whose release does not support the cluster's feature level. The leader also rejects
// a peer that uses the name of another live node, and any new node once MaxConnectedNodes are connected.
func (s *Server) AdmitPeer(h peer.Hello) (peer.RejectionCode, string) {
	table := s.Peers
	view := table.View()
	if level := s.Replica.FeatureLevel(); lease.FeatureLevel(h.Meta.FeatureLevel) < level {
		return peer.CodeVersionMismatch, "the cluster uses features of sidelock " + level.FirstRelease() +
			", which this sidecar does not support; upgrade it"
	}
	if !s.Replica.IsRaftLeader() || view == nil || table.Get(h.NodeID).ForwardConn.OpenConns > 0 {
		return "", ""
	}
	for _, other := range view.Nodes {
		if other.Name == h.Name && other.ID != h.NodeID && !table.IsUnreachable(table.SinceContact(*other, true)) {
			return peer.CodeNameInUse, "the name " + h.Name + " is in use by node " + other.ID + " at " + other.Address +
				", which is alive; give each sidecar its own --node. If that node is gone, this one will be admitted shortly"
		}
	}
	if isNodeLimitReached(table, view, h.NodeID) {
		return peer.CodeClusterFull, fmt.Sprintf("the cluster has reached its limit of %d sidecars; stop some, "+
			"let applications share one, or start another cluster", MaxConnectedNodes)
	}
	return "", ""
}

// isNodeLimitReached reports whether the cluster has no capacity for a node that is not connected yet. Nodes in the
// view are always admitted, because they are members, or were connected to the previous leader and may hold locks.
func isNodeLimitReached(table *peers.Table, view *peers.ClusterView, id string) bool {
	return table.CountForwardingNodes() >= MaxConnectedNodes && view.Get(id).ID == ""
}
