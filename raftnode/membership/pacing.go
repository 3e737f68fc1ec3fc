package membership

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
)

// All proxies lose the leader at the same moment, and each probe costs a TLS handshake. If hundreds of proxies probed
// every address ten times a second, the voters would be too busy to elect a leader. This file limits when and what the
// nodes of a large cluster probe. A cluster of up to clusterview.SmallClusterSize nodes searches at full speed,
// except when it starts.

const (
	// searchBackoffPerNode is each node's share of the first backoff in a small cluster, so that all proxies together
	// probe at about the same rate whatever their number.
	searchBackoffPerNode = 2 * time.Millisecond
	// singleProbeRounds is the number of rounds at the start of a search in which a proxy asks only one member. The
	// voters usually have a new leader by then, and any of them can name it.
	singleProbeRounds = 2
	// maxUnknownJoinProbes limits how many --join addresses a node of a large cluster probes per round, among those
	// that belong to no reachable node.
	maxUnknownJoinProbes = 8
	// maxViewlessSearchDelay limits the backoff of a proxy that does not know the size of its cluster.
	maxViewlessSearchDelay = time.Second
)

// awaitSearchTurn delays the next probe round of a proxy that is searching for a leader, and counts the rounds of the
// search. It returns early if a leader is found. Proxies whose clients hold locks or have sent a request go first.
func (d *discovery) awaitSearchTurn(ctx context.Context) {
	if d.Forwarder.TimeUntilLeaderSearch() > 0 {
		d.searchRound = 0
		return
	}
	d.searchRound++
	wait := func(delay time.Duration, wake <-chan struct{}) {
		ctx, cancel := context.WithTimeout(ctx, delay)
		defer cancel()
		d.awaitLeaderChange(ctx, true, wake)
	}
	window := d.Forwarder.ReconnectWindow()
	switch {
	case window > 0:
		if hint, view := d.Peers.LeaderHint(), d.Peers.View(); hint != "" && view != nil && hint != view.LeaderID {
			wait(d.Forwarder.DialTimeout(), nil) // the last round found a new leader, which is being dialed
		}
		busy, idleExtra := searchDelays(window, d.searchRound, rand.Float64())
		if wait(busy, nil); !d.Forwarder.HasActiveClients() {
			wait(idleExtra, d.Forwarder.RecentRequest())
		}
	case d.Peers.View() == nil && d.Replica.Instance() == nil && d.Self.Joined.Load():
		// The proxy has restarted during an outage, perhaps along with hundreds of others.
		wait(rand.N(min(time.Duration(d.searchRound)*10*time.Millisecond, maxViewlessSearchDelay)), nil)
	}
}

// searchBackoff returns the minimum delay after a probe round. The rounds of a search count from 1, and round is 0 while
// a leader is known. view is nil if this node does not know the size of its cluster.
//
// A proxy's first round usually comes just before the voters have replaced a crashed leader. In a small cluster, its
// backoff therefore starts short and doubles up to leaderlessDiscoveryInterval. A member learns the leader from raft.
func searchBackoff(view *clusterview.ClusterView, isMember bool, round int) time.Duration {
	if round == 0 || isMember || view == nil || view.IsLarge() {
		return leaderlessDiscoveryInterval
	}
	backoff := time.Duration(max(1, len(view.Nodes))) * searchBackoffPerNode
	for ; round > 1 && backoff < leaderlessDiscoveryInterval; round-- {
		backoff *= 2
	}
	return min(backoff, leaderlessDiscoveryInterval)
}

// searchDelays returns how long a proxy in a large cluster waits before a round of its search, counted from 1, and
// how much longer it waits if it has no clients. window is the cluster's reconnect window, and random is in [0, 1).
func searchDelays(window time.Duration, round int, random float64) (busy, idleExtra time.Duration) {
	jitter := time.Duration(random * float64(window))
	switch {
	case round == 1:
		return jitter, window + (maxSearchIntervalWindows-1)*jitter
	case round <= singleProbeRounds:
		return jitter, 0
	}
	busy = (window + jitter) / 2
	return busy, (maxSearchIntervalWindows - 1) * busy
}

// maxSearchIntervalWindows is the number of reconnect windows over which idle proxies spread their probes.
const maxSearchIntervalWindows = 4

// MaxSearchDelay returns the longest time by which this node delays a probe round while it has no leader. It is 0
// except on a proxy in a large cluster.
func (m *Manager) MaxSearchDelay() time.Duration {
	return (1 + maxSearchIntervalWindows) * m.Forwarder.ReconnectWindow()
}

// pickSingleMember returns the address of the only member to probe in this round of a search, or "" if the round
// should probe all addresses. It avoids the lost leader and members that were already unhealthy.
func (d *discovery) pickSingleMember() string {
	view, members := d.Peers.ViewAndMembers()
	if d.searchRound > singleProbeRounds || d.Forwarder.ReconnectWindow() == 0 {
		return ""
	}
	members = slices.DeleteFunc(slices.Clone(members), func(m *clusterview.Node) bool {
		return m.ID == view.LeaderID || m.Health != clusterview.Healthy
	})
	if len(members) == 0 {
		return ""
	}
	return d.Peers.Get(members[rand.N(len(members))].ID).Address
}

// limitJoinAddrs returns the --join addresses to probe in one round of a search. In a large cluster, most of them
// belong to proxies, which cannot name the leader. One address is chosen regardless, in case it has been reassigned.
func (d *discovery) limitJoinAddrs(addrs []string) []string {
	if !d.Peers.View().IsLarge() {
		return sampleAddrs(addrs, clusterview.SmallClusterSize)
	}
	return append(sampleAddrs(addrs, 1), sampleAddrs(d.Peers.WithoutReachableNodes(addrs), maxUnknownJoinProbes)...)
}

// sampleAddrs returns a random selection of at most limit distinct addresses. It does not modify addrs.
func sampleAddrs(addrs []string, limit int) []string {
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	rand.Shuffle(len(addrs), func(i, k int) { addrs[i], addrs[k] = addrs[k], addrs[i] })
	return addrs[:min(limit, len(addrs))]
}

// scaleDiscoveryInterval stretches the interval between the probe rounds of a proxy in a large cluster, so that all
// proxies together look up and probe about as often as those of a small one. A proxy that has a problem to report keeps
// the interval, so that it notices when the problem is resolved.
func (d *discovery) scaleDiscoveryInterval(interval time.Duration) time.Duration {
	view := d.Peers.View()
	if !view.IsLarge() || d.Replica.Instance() != nil || d.lastLookupErr != "" || d.conflictingCluster.ClusterID != "" {
		return interval
	}
	mean := interval * time.Duration(len(view.Nodes)) / clusterview.SmallClusterSize
	return mean/2 + rand.N(mean)
}

// bootstrapContact is a member that responded to the bootstrapper.
type bootstrapContact struct {
	addr        string
	knowsLeader bool
	respondedAt time.Time
}

func (c *bootstrapContact) isRecent() bool {
	return c != nil && time.Since(c.respondedAt) < liveness.DeadTimeout
}

// recordBootstrapContact remembers a node that knows the leader or, failing that, an initial voter.
func (d *discovery) recordBootstrapContact(a probe.Result) {
	if a.Err != nil || a.Report.Validate() != nil {
		return
	}
	if a.Report.Leader == nil {
		p := a.Report.Promise
		known := d.bootstrapContact.Load()
		if p == nil || !slices.Contains(p.NodeIDs[:p.Voters], a.Report.ID) || known.isRecent() && known.knowsLeader {
			return
		}
	}
	d.bootstrapContact.Store(&bootstrapContact{a.Addr, a.Report.Leader != nil, time.Now()})
}

// startupAddrs returns the addresses to probe while many nodes wait for their first cluster view, or nil at any other
// time. The bootstrapper has just probed all of them, and only a member can name the leader.
//
// To prevent a second bootstrap, members still probe all of joinAddrs once per fastDiscoveryInterval. So do other nodes
// if the list is short.
func (d *discovery) startupAddrs(joinAddrs []string) []string {
	contact := d.bootstrapContact.Load()
	if !contact.isRecent() || d.Peers.View() != nil && time.Since(d.joinedAt) >= fastDiscoveryInterval ||
		max(len(joinAddrs), len(d.Peers.Addresses())) <= bootstrap.SmallUnionSize {
		return nil
	}
	probesAll := d.Replica.Instance() != nil || len(joinAddrs) <= bootstrap.SmallUnionSize
	nextRoundIsSoon := d.Forwarder.TimeUntilLeaderSearch() <= 0
	if probesAll && (!nextRoundIsSoon || time.Since(d.joinAddrsProbedAt) >= fastDiscoveryInterval) {
		d.joinAddrsProbedAt = time.Now()
		return append(slices.Clone(joinAddrs), contact.addr)
	}
	return append(sampleAddrs(joinAddrs, 1), contact.addr)
}
