package raftnode

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/raftnode/membership"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// ErrNoReplica is returned when this node is a proxy, which has no replica of the state. [Node.Subscribe] also
// returns it on a member that does not receive the log, or whose replica exceeds [MaxEventStaleness].
var ErrNoReplica = errors.New("this node has no replica of the cluster state")

// Subscribe returns a subscription to the events that follow the given position. If the position is nil, the
// subscription starts with a snapshot of the current state. It also starts with a snapshot if some of the requested
// events are no longer buffered, or if the position may come from another cluster. The context applies only to this
// call, not to the subscription.
//
// The error is an *Error or ErrNoReplica. In the latter case, the caller can subscribe through a member instead;
// see [Node.EventUpstreams].
func (n *Node) Subscribe(ctx context.Context, after *events.PublicID, f events.Filter) (events.Subscription, error) {
	if err := n.requireJoined(); err != nil {
		return nil, err
	}
	inst := n.replica.Instance()
	if inst == nil || !n.hasLocalEvents() {
		return nil, ErrNoReplica
	}
	r := memberReplica{n.replica, inst, n.self.ClusterID()}
	if after == nil || after.NamesOtherCluster(r.clusterID) {
		return n.eventFeed.Subscribe(r, nil, f), nil
	}
	if err := n.awaitEventPosition(ctx, after.ID); err != nil {
		return nil, err
	}
	if !after.IsResumableIn(r.clusterID, n.FeatureLevel()) { // after the wait, during which the level may have risen
		return n.eventFeed.Subscribe(r, nil, f), nil
	}
	return n.eventFeed.Subscribe(r, &after.ID, f), nil
}

// MaxEventStaleness is how stale a replica may be to serve events. Subscribers would mistake the silence of a node that
// is cut off for an absence of changes, so they must go to another node.
const MaxEventStaleness = 5 * time.Second

// hasLocalEvents reports whether this node can serve events from its own replica.
func (n *Node) hasLocalEvents() bool {
	return n.forwarder.IsReceivingLog() && time.Since(n.replica.LastCaughtUp()) <= MaxEventStaleness
}

// IsReplicaLagging reports whether this node fails to keep up with the log, which delays its events and local reads.
func (n *Node) IsReplicaLagging() bool { return n.replica.IsLagging() }

// EventBudgetUsage returns the usage of everything that this node's subscribers compete for.
func (n *Node) EventBudgetUsage() []budget.Usage { return n.eventFeed.BudgetUsage() }

// awaitEventPosition waits until this node's replica has applied the event with the given ID. It returns an error if
// ctx is done first.
//
// A subscriber may resume here after reading from a node that is further ahead. Without the wait, the subscriber
// would get an older snapshot, followed by events that it has already seen.
//
// If even the Raft leader has not reached the ID, the ID comes from another cluster, and awaitEventPosition returns
// nil without waiting.
func (n *Node) awaitEventPosition(ctx context.Context, id events.ID) error {
	if !n.eventFeed.AppliedPosition().Before(id) {
		return nil
	}
	a, _, err := n.Query(ctx, lease.Query{Type: lease.QueryBarrier}, locks.Linearizable)
	if err != nil || (events.ID{Index: a.Index + 1}).Before(id) {
		return err
	}
	if membership.Poll(ctx, func() bool { return !n.eventFeed.AppliedPosition().Before(id) }) != nil {
		return &Error{
			Code: CodeNodeNotReady,
			Detail: "this replica has not yet reached the event to resume from; " +
				"retry shortly or use another sidecar",
		}
	}
	return nil
}

// memberReplica adapts this node's replica to [events.Replica]. It is valid until the Raft instance that it
// refers to stops.
type memberReplica struct {
	*replica.Replica
	raftInstance *replica.Instance
	clusterID    string
}

var _ events.Replica = memberReplica{}

func (r memberReplica) ClusterID() string { return r.clusterID }

func (r memberReplica) Snapshot(read func()) lease.Snapshot { return r.CopyState(read) }

func (r memberReplica) Down() <-chan struct{} { return r.raftInstance.Done() }

// EventUpstreams returns the IDs of the other members, from which this node can stream events.
//
// The members are in order of preference. Healthy followers come first, in random order. The Raft leader comes
// next, because it is the busiest member. Unhealthy members come last.
func (n *Node) EventUpstreams() []string {
	view := n.peers.View()
	if view == nil {
		return nil
	}
	leader := n.forwarder.LeaderID()
	var preferred, others []string
	for _, m := range view.Nodes {
		switch {
		case m.Role == Proxy || m.ID == n.self.ID:
		case m.Health != clusterview.Healthy:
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

// DialEvents connects to the event server of a member. See [Node.ProxyEventListener]. Dialing and reading fail once this
// node has been out of contact with the Raft leader for [MaxEventStaleness]. Reading also fails once this node has
// moved to another cluster.
func (n *Node) DialEvents(ctx context.Context, member string) (net.Conn, error) {
	if n.isCutOff() {
		return nil, errCutOff
	}
	conn, hello, err := n.peerPort.Dial(ctx, peer.KindEvents, member)
	if err != nil {
		return nil, err
	}
	return upstreamConn{conn, n, hello.ClusterID}, nil
}

var (
	errCutOff         = errors.New("this node is cut off from the Raft leader")
	errClusterChanged = errors.New("this node has moved to another cluster")
)

func (n *Node) isCutOff() bool {
	respondedAt, _ := n.peers.LastPong()
	return time.Since(respondedAt) > MaxEventStaleness && n.forwarder.IsLeaderless()
}

// upstreamConn carries the event stream of a member. Receiving data does not prove that it works: if only this node's
// outbound packets are lost, the member's next keepalive still arrives, and would restart the stream's idle timeout.
type upstreamConn struct {
	net.Conn
	node      *Node
	clusterID string // the member's cluster
}

func (c upstreamConn) Read(p []byte) (int, error) {
	if c.node.isCutOff() {
		return 0, errCutOff
	}
	n, err := c.Conn.Read(p)
	if c.node.self.ClusterID() != c.clusterID { // members of a replaced cluster may still be running
		return 0, errClusterChanged
	}
	return n, err
}

// ProxyEventListener returns a listener for the connections that proxies open with DialEvents. The connections arrive
// through the peer port, so the peer's identity has already been verified. ProxyEventListener must be called only once.
// Accept fails after the listener or the node has been closed.
func (n *Node) ProxyEventListener() net.Listener { return n.eventListener }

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

// handOffConn hands a connection to Accept and blocks until the caller of Accept has closed it.
func (l *connListener) handOffConn(c net.Conn, _ peer.Hello) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	select {
	case l.conns <- &closeNotifyingConn{c, cancel}:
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

// closeNotifyingConn is a net.Conn that calls onClose when it is closed.
type closeNotifyingConn struct {
	net.Conn
	onClose func()
}

func (c *closeNotifyingConn) Close() error {
	defer c.onClose()
	return c.Conn.Close()
}
