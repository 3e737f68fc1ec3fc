package raftnode

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// ErrNoReplica is returned when this node is a proxy, which has no replica of the state.
var ErrNoReplica = errors.New("this node has no replica of the cluster state")

// Subscribe subscribes to the events that this node's replica applies after the given position, or from now on if
// after is nil. The first delivery is a snapshot of the state if after is nil or if a later event has already been
// evicted. The context applies only to this call, not to the subscription.
//
// The error is an *Error or ErrNoReplica. In the latter case, the caller can subscribe through a member instead; see
// [Node.EventSources].
func (n *Node) Subscribe(ctx context.Context, after *events.ID, f events.Filter) (events.Subscription, error) {
	if err := n.checkJoined(); err != nil {
		return nil, err
	}
	m := n.replica.Instance()
	if m == nil || !n.forwarder.IsReplicating() {
		return nil, ErrNoReplica
	}
	if n.replica.LastCaughtUp().IsZero() {
		return nil, &Error{Code: NotReady,
			Detail: "this replica has not caught up since it started; retry shortly or use another sidecar"}
	}
	if after != nil {
		if err := n.awaitPosition(ctx, *after); err != nil {
			return nil, err
		}
	}
	return n.feed.Subscribe(memberReplica{n.replica, m}, after, f), nil
}

// awaitPosition waits until this node's replica has reached the given position, because an older snapshot would
// replay events that the subscriber has already seen. It returns an error if ctx is done first. It does not wait if
// the cluster has not reached the position either, which means that the position belongs to another cluster.
func (n *Node) awaitPosition(ctx context.Context, id events.ID) error {
	if !n.feed.Head().Before(id) {
		return nil
	}
	a, _, err := n.Query(ctx, lease.Query{Kind: lease.QueryBarrier}, locks.Linearizable)
	if err != nil || (events.ID{Index: a.Index + 1}).Before(id) {
		return err
	}
	if membership.Poll(ctx, func() bool { return !n.feed.Head().Before(id) }) != nil {
		return &Error{Code: NotReady, Detail: "this replica has not yet reached the event to resume from; " +
			"retry shortly or use another sidecar"}
	}
	return nil
}

// memberReplica adapts this node's replica to [events.Replica] for as long as the Raft instance m is running.
type memberReplica struct {
	*replica.Replica
	m *replica.Instance
}

var _ events.Replica = memberReplica{}

func (r memberReplica) Snapshot(read func()) lease.Snapshot { return r.Copy(read) }

func (r memberReplica) Down() <-chan struct{} { return r.m.Down() }

// EventSources returns the IDs of the members from which this node can stream events, in order of preference: healthy
// followers in random order, then the Raft leader, which is the busiest member, and then unhealthy members. It
// returns nil if this node has its own replica that follows the Raft leader.
func (n *Node) EventSources() []string {
	view := n.peers.View()
	if view == nil || n.forwarder.IsReplicating() {
		return nil
	}
	leader := n.forwarder.Leader()
	var preferred, others []string
	for _, m := range view.Nodes {
		switch {
		case m.Role == Proxy || m.ID == n.self.ID:
		case m.Health != peers.Healthy:
			others = append(others, m.ID)
		case m.ID == leader:
			others = slices.Insert(others, 0, m.ID)
		default:
			preferred = append(preferred, m.ID)
		}
	}
	rand.Shuffle(len(preferred), func(i, k int) { preferred[i], preferred[k] = preferred[k], preferred[i] })
	return append(preferred, others...)
}

// DialEvents connects to the event server of a member. See [Node.EventListener].
func (n *Node) DialEvents(ctx context.Context, member string) (net.Conn, error) {
	conn, _, err := n.port.Dial(ctx, peer.KindEvents, member)
	return conn, err
}

// EventListener returns a listener for the connections that proxies open with DialEvents. The connections arrive
// through the peer port, so the peer's identity has already been verified. It must be called only once. Accept fails
// after the listener or the node has been closed.
func (n *Node) EventListener() net.Listener { return n.eventConns }

// connListener is a net.Listener for connections that the peer port has accepted.
type connListener struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context // canceled when the listener or the node closes
	cancel context.CancelFunc
}

func newConnListener(nodeCtx context.Context, addr net.Addr) *connListener {
	l := &connListener{addr: addr, conns: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(nodeCtx)
	return l
}

// serve hands a connection to Accept and blocks until the caller of Accept has closed it.
func (l *connListener) serve(c net.Conn, _ peer.Hello) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	select {
	case l.conns <- &notifyingConn{c, cancel}:
		<-ctx.Done()
	case <-l.ctx.Done():
	}
}

func (l *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *connListener) Close() error {
	l.cancel()
	return nil
}

func (l *connListener) Addr() net.Addr { return l.addr }

// notifyingConn is a net.Conn that calls onClose when it is closed.
type notifyingConn struct {
	net.Conn
	onClose func()
}

func (c *notifyingConn) Close() error {
	defer c.onClose()
	return c.Conn.Close()
}
