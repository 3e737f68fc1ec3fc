package membership

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

const (
	SearchInterval           = 5 * time.Second // while a leader is known; see also fastSearchInterval
	fastSearchInterval       = bootstrap.DefaultStabilityWindow / 2
	leaderlessSearchInterval = 100 * time.Millisecond // while no leader is known
	lookupTimeout            = 250 * time.Millisecond // wait for a fresh DNS response
	maxConcurrentProbes      = 16                     // addresses probed in parallel
	newNodePeriod            = time.Minute            // how long after joining a node uses fastSearchInterval
	maxSightings             = 64                     // foreign clusters remembered
	conflictTTL              = 3 * SearchInterval     // how long a conflicting cluster is reported after it was last seen
)

// discovery probes other nodes to find the leader, members whose address has changed, and foreign clusters. It
// searches once per SearchInterval, after a failed dial, and once per leaderlessSearchInterval while no leader is
// known. Members and recently joined nodes search once per fastSearchInterval, so that new nodes learn of the cluster
// and join it instead of bootstrapping a second one (see package bootstrap).
//
// All fields except dialFailed and inboundProbes are owned by the run goroutine.
type discovery struct {
	*Manager
	dialFailed   replica.Notifier // signaled when a peer is unreachable
	joinedAt     time.Time        // when this node joined the cluster, or started as part of it
	lastLeaderAt time.Time        // when this node last had a leader
	lastContact  time.Time        // when a member last responded, or a leader was known

	probedAt      map[string]time.Time    // addresses known to belong to a cluster; skipped for SearchInterval
	sightings     map[string]sighting     // foreign clusters by cluster ID, and epochs of this one by epoch ID
	inboundProbes chan peer.Hello         // nodes that have probed this one since the last search
	conflict      peer.ConflictingCluster // a conflicting cluster, if one was seen
	conflictAt    time.Time               // when it was last seen
	lastLookupErr string                  // the last lookup error that was logged
	reportedAddrs []string                // member addresses from the responses to the last search
}

func (d *discovery) run(ctx context.Context) {
	d.joinedAt, d.lastContact = time.Now(), time.Now()
	for {
		leaderless := d.Forwarder.IsLeaderless()
		d.search(ctx, leaderless)
		select {
		case <-ctx.Done():
			return
		case <-time.After(leaderlessSearchInterval):
		}
		if leaderless {
			continue
		}
		delay := SearchInterval
		if d.Replica.Instance() != nil || time.Since(d.joinedAt) < newNodePeriod {
			delay = fastSearchInterval
		}
		wait, cancel := context.WithTimeout(ctx, delay)
		d.awaitLeaderChange(wait, false, d.dialFailed)
		if wait.Err() == nil { // a peer may have moved
			clear(d.probedAt)
		}
		cancel()
		d.lastLeaderAt, d.lastContact = time.Now(), time.Now()
		if d.Replica.Instance() != nil { // raft will report the next leader, and probes would delay the election
			election, cancel := context.WithTimeout(ctx, d.Timing.Heartbeat)
			d.awaitLeaderChange(election, true, nil)
			cancel()
		}
	}
}

// awaitLeaderChange blocks until ctx is done, wake is signaled, or this node finds or loses a leader.
func (d *discovery) awaitLeaderChange(ctx context.Context, leaderless bool, wake <-chan struct{}) {
	for {
		changed := d.Peers.LeaderChange.Wait()
		delay := d.Forwarder.LeaderTTL()
		if (delay <= 0) != leaderless {
			return
		}
		if leaderless {
			delay = forward.PingInterval // poll: there is no notification when an unreachable leader responds again
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
			return
		case <-changed:
		case <-time.After(delay):
		}
	}
}

// search probes the known addresses and processes the responses. leaderless means that no leader is known.
func (d *discovery) search(ctx context.Context, leaderless bool) {
	clusterID := d.Self.Cluster()
	if clusterID == "" || d.Peers.IsDissolved() {
		d.joinedAt, d.lastContact = time.Now(), time.Now()
		return // this node has no cluster, so the bootstrapper is searching instead
	}
	var foreignAddrs []string
	for range len(d.inboundProbes) {
		if h := <-d.inboundProbes; h.ClusterID == clusterID { // may belong to a clone that this node's own probes cannot find
			d.handleForeignCluster(ctx, foreignCluster{Hello: h}, splitbrain.Observations{})
		} else if h.ClusterID != "" {
			foreignAddrs = append(foreignAddrs, h.Address)
		}
	}
	addresses := d.addresses(ctx, leaderless, foreignAddrs)
	probing, cancel := context.WithTimeout(ctx, d.Port.WithRTT(probe.Timeout))
	defer cancel()
	go func() {
		d.awaitLeaderChange(probing, leaderless, nil)
		cancel()
	}()
	probedAt, foreign := time.Now(), map[string]foreignCluster{}
	term := uint64(0) // term of the newest leader reported so far
	d.reportedAddrs = nil
	for a := range d.probeAll(probing, addresses) {
		if a.Err != nil || a.Hello.ClusterID == "" || clusterID != d.Self.Cluster() { // this node may have switched clusters
			continue
		}
		d.probedAt[a.Addr] = probedAt
		if a.Hello.ClusterID != clusterID {
			foreign[a.Hello.ClusterID] = foreign[a.Hello.ClusterID].merge(a, d.Self.ID)
		} else if d.handleForeignCluster(ctx, foreignCluster{Hello: a.Hello}, splitbrain.Observations{}) == splitbrain.Same {
			d.recordProbe(a)
			if leaderless { // do not wait for unreachable addresses: the leader may change meanwhile
				d.Peers.RecordProbe(a.Hello.NodeID, probedAt)
				if l := a.Report.Leader; l != nil && l.Term > term {
					term = l.Term
					if l.ID != d.Self.ID && d.Peers.SetLeaderHint(l) {
						d.Peers.LeaderChange.Send()
					}
				}
				time.AfterFunc(d.Forwarder.LeaderTimeout(), cancel)
			}
		}
	}
	conflictID := "" // a cluster that has a leader while ours has none; read by `sidelock recover`
	for _, o := range foreign {
		if leaderless && o.hasLeader {
			conflictID = o.ClusterID
		}
		d.recordConflict(o, d.handleForeignCluster(ctx, o, d.facts(o, len(foreign) == 1)))
	}
	if time.Since(d.conflictAt) > conflictTTL {
		d.conflict = peer.ConflictingCluster{}
	}
	d.Self.UpdateStatus(func(c *peer.NodeStatus) { c.Conflict = d.conflict })
	if conflictID != "" || !leaderless {
		_ = d.Dir.UpdateMembership(func(m *store.Membership) { m.OtherCluster = conflictID }) // a failure stops the node
	}
	d.handleForeignCluster(ctx, foreignCluster{}, d.facts(foreignCluster{}, false))
}

// addresses returns the addresses to probe, including foreignAddrs. While there is a leader, it omits the nodes that
// are in contact with the leader, because each probe costs a TLS handshake.
func (d *discovery) addresses(ctx context.Context, leaderless bool, foreignAddrs []string) []string {
	addrs, errs := d.lookupJoinAddrs(ctx)
	addrs = append(addrs, foreignAddrs...)
	if err := errors.Join(errs...); err != nil && err.Error() != d.lastLookupErr && ctx.Err() == nil {
		d.lastLookupErr = err.Error()
		d.Log.Warn("failed to resolve some --join addresses; continuing with known addresses", "err", err)
	}
	members := d.Peers.MemberAddresses()
	if len(members) == 0 {
		members = d.Peers.Addresses() // fall back to the nodes of the cluster that this one was recovered from
	}
	addrs = append(addrs, members...)
	maps.DeleteFunc(d.probedAt, func(_ string, at time.Time) bool { return time.Since(at) >= SearchInterval })
	if leaderless {
		return append(addrs, d.reportedAddrs...)
	}
	return slices.DeleteFunc(addrs, func(a string) bool { return !d.probedAt[a].IsZero() || d.Peers.HasReachableNodeAt(a) })
}

// recordProbe processes a probe response from a node of this cluster.
func (d *discovery) recordProbe(a probe.Result) {
	if v := d.Peers.View(); a.Report.Leader != nil || v != nil && v.HasMember(a.Hello.NodeID) ||
		v == nil && a.Hello.Incarnation.LastIndex > 0 {
		d.lastContact = time.Now()
	}
	for _, member := range a.Report.Members {
		d.reportedAddrs = append(d.reportedAddrs, member.Address)
	}
	if message := a.Report.Health.Message; message != "" {
		d.Peers.SetRemoteHealth(a.Hello.Name, message)
	}
}

// Unreachable handles a failure to dial a peer by scheduling a search. If the peer has permanently rejected this
// node, Unreachable stops the node instead.
//
// If the peer rejects this node as a duplicate or because of its cluster name, and no leader is known, Unreachable
// records the rejection, because the leader may be the very node that this one duplicates. If a leader is known, only
// its response counts: other peers also reject a node for up to 3 seconds after it restarts from a power failure.
func (g *Manager) Unreachable(id string, err error) {
	if g.stopIfRolledBack(err) {
		return
	}
	helloErr, ok := errors.AsType[*peer.HelloError](err)
	reportable := ok && (helloErr.Code == peer.CodeDuplicateNode && !helloErr.RejectedLocally ||
		helloErr.Code == peer.CodeClusterName && helloErr.Peer.NodeID == id)
	if reportable && g.Forwarder.Leader() == "" && g.Forwarder.RejectionReason() == "" {
		g.Forwarder.RecordRejection(id, err)
	}
	g.discovery.dialFailed.Notify()
}

// serveProbe responds to another node's probe. It does not respond once the cluster has been dissolved, so that new
// nodes do not try to join it.
func (d *discovery) serveProbe(conn net.Conn, h peer.Hello) {
	select {
	case d.inboundProbes <- h:
	default:
	}
	if d.Peers.IsDissolved() {
		return
	}
	probe.Serve(d.Port, conn, func(remote bootstrap.Status) probe.Report { return d.buildReport(d.bootstrapper.HandleProbe(remote)) })
}

// buildReport returns this node's response to a probe.
func (d *discovery) buildReport(status bootstrap.Status) probe.Report {
	r := probe.Report{Status: status}
	if d.Self.Joined.Load() {
		r.Health = d.Health()
	}
	if status.Phase == bootstrap.Joined {
		r.Members = map[string]bootstrap.NodeInfo{}
		for id, e := range d.Peers.Members() {
			if len(r.Members) < bootstrap.MaxMembers {
				r.Members[id] = bootstrap.NodeInfo{Name: e.Name, Address: e.Address}
			}
		}
	}
	// Report only the leader that raft knows: a hint from another node could circulate forever.
	if m := d.Replica.Instance(); m != nil {
		if _, id := m.Raft.LeaderWithID(); id != "" {
			l := d.Peers.Describe(string(id))
			r.Leader = &probe.Leader{ID: l.ID, Name: l.Name, Address: l.Address, Term: d.Forwarder.Term()}
		}
	}
	return r
}
