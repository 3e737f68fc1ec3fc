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

// ErrNoReplica means that this sidecar is an agent, which has no replica of the state.
var ErrNoReplica = errors.New("this sidecar has no replica that follows the Raft leader")

// Subscribe follows the events that this node's replica applies after a position, or from now on if
// after is nil. The first delivery is the whole state if after is nil or an event since then is no
// longer stored. ctx limits only this call. The error is an *Error, or ErrNoReplica. Then this sidecar
// can follow a member instead, see EventMembers.
func (n *Node) Subscribe(ctx context.Context, after *events.ID, f events.Filter) (events.Subscription, error) {
	if err := n.admit(); err != nil {
		return nil, err
	}
	m := n.replica.Member()
	if m == nil || !n.links.Replicates() {
		return nil, ErrNoReplica
	}
	if n.replica.FreshAt().IsZero() {
		return nil, &Error{Code: NotReady,
			Detail: "this replica has not caught up since its start; ask another sidecar, or again shortly"}
	}
	if after != nil {
		if err := n.awaitPosition(ctx, *after); err != nil {
			return nil, err
		}
	}
	return n.feed.Subscribe(memberReplica{n.replica, m}, after, f), nil
}

// awaitPosition waits until this node's replica has reached a position. It returns at once if the
// group has not reached it either: then the position is of another group. It returns an error if
// ctx ends first. The state of this replica would repeat events that the subscriber has seen.
func (n *Node) awaitPosition(ctx context.Context, id events.ID) error {
	if !n.feed.Head().Before(id) {
		return nil
	}
	a, _, err := n.Query(ctx, lease.Query{Kind: lease.QueryBarrier}, locks.Linearizable)
	if err != nil || (events.ID{Index: a.Index + 1}).Before(id) {
		return err
	}
	if membership.Poll(ctx, func() bool { return !n.feed.Head().Before(id) }) != nil {
		return &Error{Code: NotReady, Detail: "this replica has not reached the event after which the stream is to " +
			"continue; ask another sidecar, or again shortly"}
	}
	return nil
}

// memberReplica is this node's replica while m takes part in Raft.
type memberReplica struct {
	*replica.Replica
	m *replica.Member
}

var _ events.Replica = memberReplica{}

func (r memberReplica) Snapshot(read func()) lease.Snapshot { return r.Copy(read) }

func (r memberReplica) Down() <-chan struct{} { return r.m.Down() }

// EventMembers returns the IDs of the members whose events this sidecar may follow, in order of
// preference: healthy ones in random order, then the Raft leader, because that has the most work,
// then the others. It returns none if this node has a replica that follows the Raft leader.
func (n *Node) EventMembers() []string {
	view := n.peers.View()
	if view == nil || n.links.Replicates() {
		return nil
	}
	leader := n.links.Leader()
	var preferred, others []string
	for _, m := range view.Nodes {
		switch {
		case m.Role == Agent || m.ID == n.self.ID:
		case m.Verdict != peers.Well:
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

// DialEvents connects to the event server of a member, see EventListener.
func (n *Node) DialEvents(ctx context.Context, member string) (net.Conn, error) {
	conn, _, err := n.port.Dial(ctx, peer.KindEvents, member)
	return conn, err
}

// EventListener returns a listener for the connections that agents open with DialEvents. They come
// over the peer port, so the peer's identity has been checked. Call it once. Accept fails after
// Close, and when the node closes.
func (n *Node) EventListener() net.Listener { return n.eventConns }

// connListener is a listener of connections that the peer port accepts.
type connListener struct {
	addr  net.Addr
	conns chan net.Conn
	open  context.Context // ends when the listener or the node closes
	close context.CancelFunc
}

func newConnListener(node context.Context, addr net.Addr) *connListener {
	l := &connListener{addr: addr, conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(node)
	return l
}

// serve passes a connection to Accept and returns when the acceptor has closed it.
func (l *connListener) serve(c net.Conn, _ peer.Hello) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	select {
	case l.conns <- &passedConn{c, cancel}:
		<-ctx.Done()
	case <-l.open.Done():
	}
}

func (l *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *connListener) Close() error {
	l.close()
	return nil
}

func (l *connListener) Addr() net.Addr { return l.addr }

// passedConn calls closed when it is closed.
type passedConn struct {
	net.Conn
	closed func()
}

func (c *passedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
