package membership

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	DiscoveryInterval           = 5 * time.Second                      // time between probe rounds while a leader is known
	fastDiscoveryInterval       = bootstrap.DefaultStabilityWindow / 2 // time between rounds on members and new nodes
	leaderlessDiscoveryInterval = 100 * time.Millisecond               // time between rounds while no leader is known
	dnsLookupTimeout            = 250 * time.Millisecond               // how long to wait for a fresh DNS response
	maxConcurrentProbes         = 16                                   // addresses probed in parallel
	fastDiscoveryPeriod         = time.Minute                          // how long a node counts as new after it joins
	maxClusterSightings         = 64                                   // maximum number of other clusters to remember
	conflictingClusterTTL       = 3 * DiscoveryInterval                // how long a conflicting cluster stays reported
)

// discovery probes other nodes to find the Raft leader, members whose address has changed, and other clusters.
//
// It runs a round of probes once per DiscoveryInterval and after every failed dial. While no leader is known, the
// interval is given by searchBackoff instead. Otherwise, members and recently joined nodes use
// fastDiscoveryInterval. Their frequent probes tell newly started nodes about this cluster before those nodes bootstrap
// a second one (see package bootstrap). A large cluster probes less; see pacing.go.
//
// All fields except dialFailed, inboundProbes, saving, bootstrapContact and reachableNames are owned by the run goroutine.
type discovery struct {
	*Manager
	dialFailed          replica.Notifier // signaled when a peer is unreachable
	joinedAt            time.Time        // when this node joined the cluster, or started as part of it
	searchRound         int              // rounds since this node lost its leader, including the current one
	lastLeaderAt        time.Time        // when this node last had a leader
	lastMemberContactAt time.Time        // when a member last responded, or a leader was known

	clusteredAddrProbedAt map[string]time.Time       // addresses known to belong to a cluster; skipped for DiscoveryInterval
	sightings             map[string]clusterSighting // foreign clusters by cluster ID, and epochs of this one by epoch ID
	inboundProbes         chan peer.Hello            // nodes that have probed this one since the last search
	conflictingCluster    peer.ConflictingCluster    // a conflicting cluster, if one was seen
	conflictSeenAt        time.Time                  // when it was last seen
	lastLookupErr         string                     // the last lookup error that was logged
	reportedMemberAddrs   []string                   // member addresses from the responses to the last search

	saving            atomic.Bool                      // see saveCompetingCluster
	bootstrapContact  atomic.Pointer[bootstrapContact] // nil if the bootstrapper has met no member
	reachableNames    reachableNames                   // host names that need no probe
	joinAddrsProbedAt time.Time                        // when startupAddrs last returned all --join addresses
}

func (d *discovery) run(ctx context.Context) {
	d.joinedAt = time.Now()
	d.lastMemberContactAt = time.Now()
	for {
		d.awaitSearchTurn(ctx)
		leaderless := d.Forwarder.TimeUntilLeaderSearch() <= 0
		d.runProbeRound(ctx, leaderless)
		select {
		case <-ctx.Done():
			return
		case <-time.After(searchBackoff(d.Peers.View(), d.Replica.Instance() != nil, d.searchRound)):
		}
		if leaderless {
			continue
		}
		d.searchRound = 0
		delay := DiscoveryInterval
		if d.Replica.Instance() != nil || time.Since(d.joinedAt) < fastDiscoveryPeriod {
			delay = fastDiscoveryInterval
		}
		wait, cancel := context.WithTimeout(ctx, d.scaleDiscoveryInterval(delay))
		d.awaitLeaderChange(wait, false, d.dialFailed)
		if wait.Err() == nil { // a peer may have moved
			clear(d.clusteredAddrProbedAt)
			d.reachableNames.reset()
		}
		cancel()
		d.lastLeaderAt = time.Now()
		d.lastMemberContactAt = time.Now()
		if d.Replica.Instance() != nil { // raft will report the next leader, and probes would delay the election
			election, cancel := context.WithTimeout(ctx, d.Timing.HeartbeatTimeout)
			d.awaitLeaderChange(election, true, nil)
			cancel()
		}
	}
}

// awaitLeaderChange blocks until ctx is done, wake is signaled, or this node finds or loses a leader.
func (d *discovery) awaitLeaderChange(ctx context.Context, leaderless bool, wake <-chan struct{}) {
	for {
		changed := d.Peers.LeaderChange.Changed()
		delay := d.Forwarder.TimeUntilLeaderSearch()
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

// runProbeRound probes the known addresses, and checks the responses for a split brain. leaderless means that no leader
// is known, or that its response is overdue.
func (d *discovery) runProbeRound(ctx context.Context, leaderless bool) {
	clusterID := d.Self.ClusterID()
	if clusterID == "" || d.Peers.IsClusterDissolved() {
		d.joinedAt = time.Now()
		d.lastMemberContactAt = time.Now()
		return // this node has no cluster, so the bootstrapper is searching instead
	}
	foreignAddrs := d.drainInboundProbes(ctx, clusterID)
	addrs := d.addrsToProbe(ctx, leaderless, foreignAddrs)
	foreign := d.surveyNodes(ctx, clusterID, addrs, leaderless)

	competingID := d.checkForeignClusters(ctx, foreign, leaderless)
	d.publishConflictingCluster(clusterID)
	if competingID != "" || !leaderless { // only a leader of its own lets this node clear the ID
		d.saveCompetingCluster(competingID)
	}
	d.checkForLostCluster(ctx)
}

// drainInboundProbes processes the nodes that have probed this one since the last round. It returns the addresses of
// those in foreign clusters, which the round must probe in turn.
func (d *discovery) drainInboundProbes(ctx context.Context, clusterID string) (foreignAddrs []string) {
	for range len(d.inboundProbes) {
		switch hello := <-d.inboundProbes; hello.ClusterID {
		case "": // the node has no cluster yet
		case clusterID:
			d.checkForClone(ctx, hello) // this node's own probes may never find the clone
		default:
			foreignAddrs = append(foreignAddrs, hello.Address)
		}
	}
	return foreignAddrs
}

// surveyNodes probes addrs. It records the responses from this node's cluster as they arrive, and returns the others,
// merged by cluster ID.
func (d *discovery) surveyNodes(ctx context.Context, clusterID string, addrs []string,
	leaderless bool) map[string]foreignCluster {
	probedAt := time.Now()
	responses, cancel := d.startProbes(ctx, addrs, leaderless)
	defer cancel()
	d.reportedMemberAddrs = nil
	foreign := map[string]foreignCluster{}
	var newestTerm uint64 // of the leaders reported so far
	for r := range responses {
		switchedClusters := d.Self.ClusterID() != clusterID
		if r.Err != nil || r.Hello.ClusterID == "" || switchedClusters {
			continue
		}
		d.clusteredAddrProbedAt[r.Addr] = probedAt
		if id := r.Hello.ClusterID; id != clusterID {
			foreign[id] = foreign[id].merge(r, d.Self.ID)
			continue
		}
		if d.checkForClone(ctx, r.Hello) != splitbrain.SameCluster {
			continue
		}
		d.recordProbeResponse(r)
		if !leaderless {
			continue
		}
		d.Peers.RecordProbeResponse(r.Hello.NodeID, probedAt)
		if leader := r.Report.Leader; leader != nil && leader.Term > newestTerm {
			newestTerm = leader.Term
			d.recordLeaderHint(leader)
		}
		// Do not wait for unreachable addresses, because the leader may change meanwhile.
		time.AfterFunc(d.Forwarder.LeaderContactTimeout(), cancel)
	}
	return foreign
}

// startProbes starts the probes of one round, and returns their results as [discovery.probeAll] does. The probes end
// early if this node finds or loses a leader, because it then needs the other kind of round. The caller must call the
// returned function.
func (d *discovery) startProbes(ctx context.Context, addrs []string,
	leaderless bool) (<-chan probe.Result, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d.PeerPort.WithRTTAllowance(probe.Timeout))
	go func() {
		d.awaitLeaderChange(ctx, leaderless, nil)
		cancel()
	}()
	if leaderless {
		return d.probeAll(ctx, addrs), cancel
	}
	return d.probeUnlessNameIsReachable(ctx, addrs), cancel
}

// recordLeaderHint records the leader that another node has reported, and wakes the requests that wait for one.
func (d *discovery) recordLeaderHint(leader *probe.RaftLeader) {
	if leader.ID != d.Self.ID && d.Peers.SetLeaderHint(leader) {
		d.Peers.LeaderChange.NotifyAll()
	}
}

// addrsToProbe returns the addresses to probe, including foreignAddrs. While there is a leader, it omits the nodes that
// are in contact with the leader, because each probe costs a TLS handshake.
func (d *discovery) addrsToProbe(ctx context.Context, leaderless bool, foreignAddrs []string) []string {
	if leaderless {
		if member := d.pickSingleMember(); member != "" {
			return append(foreignAddrs, member)
		}
	}
	addrs, errs := d.lookupJoinAddrs(ctx)
	if ctx.Err() == nil {
		d.reportJoinLookupResult(errors.Join(errs...))
	}
	if few := d.startupAddrs(addrs); few != nil {
		return append(few, foreignAddrs...)
	}
	if leaderless {
		addrs = d.limitJoinAddrs(addrs)
	}
	addrs = append(addrs, foreignAddrs...)
	members := d.Peers.MemberAddresses()
	if len(members) == 0 {
		members = d.Peers.Addresses() // fall back to the nodes of the cluster that this one was recovered from
	}
	addrs = append(addrs, sampleAddrs(members, clusterview.SmallClusterSize)...) // without a view, these include proxies
	maps.DeleteFunc(d.clusteredAddrProbedAt, func(_ string, at time.Time) bool { return time.Since(at) >= DiscoveryInterval })
	if leaderless {
		addrs = append(addrs, sampleAddrs(d.reportedMemberAddrs, clusterview.SmallClusterSize)...)
		if _, err := d.Forwarder.LeaderConn(); err == nil { // the leader is silent, and would delay the next round
			silent := d.Peers.Get(d.Forwarder.LeaderID()).Address
			addrs = slices.DeleteFunc(addrs, func(a string) bool { return a == silent })
		}
		return addrs
	}
	return d.Peers.WithoutReachableNodes(slices.DeleteFunc(addrs, func(a string) bool {
		return !d.clusteredAddrProbedAt[a].IsZero()
	}))
}

// reportJoinLookupResult raises an alarm while --join addresses cannot be resolved, and logs each new error.
func (d *discovery) reportJoinLookupResult(err error) {
	if err == nil {
		d.lastLookupErr = ""
		d.Self.Alarms.Clear(alarm.JoinLookupFailed)
		return
	}
	d.Self.Alarms.Raise(alarm.JoinLookupFailed, "some --join addresses cannot be resolved, so the node may not find "+
		"peers that move; its log names them. A name has no records while none of its nodes is running. If they are, "+
		"correct --join or the DNS records")
	if err.Error() != d.lastLookupErr {
		d.lastLookupErr = err.Error()
		d.Log.Warn("failed to resolve some --join addresses; continuing with known addresses", "err", err)
	}
}

// recordProbeResponse processes a probe response from a node of this cluster.
func (d *discovery) recordProbeResponse(a probe.Result) {
	if v := d.Peers.View(); a.Report.Leader != nil || v != nil && v.HasMember(a.Hello.NodeID) ||
		v == nil && a.Hello.Incarnation.LastIndex > 0 {
		d.lastMemberContactAt = time.Now()
	}
	for _, member := range a.Report.Members {
		d.reportedMemberAddrs = append(d.reportedMemberAddrs, member.Address)
	}
	if message := a.Report.Health.Message; message != "" {
		d.Peers.SetClusterHealthFromPeer(a.Hello.Name, message)
	}
}

// OnDialError is called when a dial to a peer has failed. It schedules a round of probes, because the peer may have a
// new address. If the peer has permanently rejected this node, OnDialError stops this node instead.
//
// A peer may also reject this node because of a duplicate node ID or a different cluster name. OnDialError records such
// a rejection for the health report only while no leader is known. The missing leader may be the very node with the
// duplicate ID, so only other peers can report the problem. While a leader is known, rejections by other peers are
// ignored.
func (m *Manager) OnDialError(id string, err error) {
	if m.stopIfRolledBack(err) {
		return
	}
	helloErr, ok := errors.AsType[*peer.HelloError](err)
	reportable := ok && (helloErr.Code == peer.CodeDuplicateNode && !helloErr.RejectedLocally ||
		helloErr.Code == peer.CodeClusterNameMismatch && helloErr.PeerHello.NodeID == id)
	if reportable && m.Forwarder.LeaderID() == "" && m.Forwarder.RejectionReason() == "" {
		m.Forwarder.RecordRejection(id, err)
	}
	m.discovery.dialFailed.Notify()
}

// serveProbe responds to another node's probe. It does not respond once the cluster has been dissolved, so that new
// nodes do not try to join it.
func (d *discovery) serveProbe(conn net.Conn, h peer.Hello) {
	select {
	case d.inboundProbes <- h:
	default:
	}
	if d.Peers.IsClusterDissolved() {
		return
	}
	probe.Serve(d.PeerPort, conn, d.handleProbe)
}

// handleProbe returns this node's response to a probe.
func (d *discovery) handleProbe(remote bootstrap.Status) probe.Report {
	status := d.bootstrapper.HandleProbe(remote)
	r := probe.Report{Status: status}
	switch {
	case d.Self.Joined.Load():
		r.Health = d.Health()
		r.ReachesLeader = !d.Forwarder.IsLeaderless()
	case remote.ID != "": // a joining node would quote this node's message in its own
	case status.Phase == bootstrap.PhaseJoining:
		r.Health = d.Health()
	case status.Phase != bootstrap.PhaseJoined:
		r.Health.Message = d.NoClusterReason()
	}
	if status.Phase == bootstrap.PhaseJoined {
		r.Members = map[string]peer.Endpoint{}
		for id, e := range d.Peers.Members() {
			if len(r.Members) < bootstrap.MaxStatusMembers {
				r.Members[id] = e
			}
		}
	}
	// Report only the leader that raft knows: a hint from another node could circulate forever.
	if id, term := d.Replica.Leader(); id != "" {
		l := d.Peers.DescribeNode(string(id))
		r.Leader = &probe.RaftLeader{ID: l.ID, Name: l.Name, Address: l.Address, Term: term}
	}
	return r
}
