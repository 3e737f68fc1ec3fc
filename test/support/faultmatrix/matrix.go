// Package faultmatrix checks that one faulty node does not affect the clients of the other nodes, and that its own
// remote clients move to another node. It defines the table of faults and roles, the clients, and the requirements.
// Package raftnode runs the table on a fake clock, and test/e2e runs it with real processes.
package faultmatrix

import "time"

// Fault is something that goes wrong with one node, and lasts until the end of the test.
type Fault string

// The network faults affect the links between the node and all of its peers.
const (
	Kill        Fault = "kill"
	Pause       Fault = "pause"
	SlowDisk    Fault = "slow_disk"    // every sync takes SlowSyncLatency
	HungDisk    Fault = "hung_disk"    // writes and syncs never return
	FullDisk    Fault = "full_disk"    // writes fail with ENOSPC
	FailingDisk Fault = "failing_disk" // syncs fail with EIO
	SlowCPU     Fault = "slow_cpu"     // the process is limited to CPUShare
	CutBoth     Fault = "cut_both"
	CutInbound  Fault = "cut_inbound"
	CutOutbound Fault = "cut_outbound"
	PacketLoss  Fault = "packet_loss" // LossRate applies to each direction

	// KillWithSlowFollower kills the Raft leader while every sync of one follower takes SlowFollowerSyncLatency. That
	// follower's vote is needed for the election, and its clients count as those of a healthy node.
	KillWithSlowFollower Fault = "kill_with_slow_follower"
)

// These constants set the severity of the faults.
const (
	SlowSyncLatency         = 4 * time.Second
	SlowFollowerSyncLatency = 600 * time.Millisecond
	CPUShare                = 0.1 // of one core
	LossRate                = 0.25
)

// Role is the role that the faulty node has when the fault starts.
type Role string

// A follower is a voter other than the Raft leader.
const (
	Leader   Role = "leader"
	Follower Role = "follower"
	NonVoter Role = "non-voter"
	Proxy    Role = "proxy"
)

// The cluster has the default numbers of members, and a healthy node of each kind in every cell.
const (
	Voters    = 3
	NonVoters = 2
	Proxies   = 2
	Size      = Voters + NonVoters + Proxies
)

// Duration is how long the clients are observed after the fault starts. It covers two default TTLs, the replacement of
// a failed member, and the exit of a node whose disk has hung for 30 s.
const Duration = 35 * time.Second

// symptom is what the status must say about the faulty node.
type symptom string

const (
	none        symptom = ""
	unreachable symptom = "unreachable"
	unlisted    symptom = "gone" // the status lists only the proxies that are connected
	badDisk     symptom = "having a slow or stalled disk"
)

// Cell is one fault on one role.
type Cell struct {
	Fault Fault
	Role  Role
	// MaxDelay is the longest time that an acquire on another node may take, including retries.
	MaxDelay time.Duration
	symptom  symptom
}

// String returns the name of the cell's subtest.
func (c Cell) String() string { return string(c.Fault) + "/" + string(c.Role) }

// isKnownLimitation reports whether the cell is documented as failing at times, so that its results are only logged. A
// Raft leader that loses packets keeps its role while a quorum responds, but TCP's retransmission backoff can stall the
// connection of any other node for longer than its holders can wait.
func (c Cell) isKnownLimitation() bool { return c.Fault == PacketLoss && c.Role == Leader }

// mayLoseGrants reports whether the holders on the other nodes may lose their grants. An election with a slow voter can
// take longer than they can wait.
func (c Cell) mayLoseGrants() bool { return c.isKnownLimitation() || c.Fault == KillWithSlowFollower }

// maxDelayWithHealthyLeader is the MaxDelay of all cells in which the faulty node is not the Raft leader.
const maxDelayWithHealthyLeader = time.Second

// table is the source of "One faulty node" in docs/concepts/failures.md. A proxy has no log, so it may never notice
// that its disk is faulty.
var table = []struct {
	fault                 Fault
	maxDelay              time.Duration // if the faulty node is the Raft leader
	leader, member, proxy symptom
}{
	{Kill, time.Second, unreachable, unreachable, unlisted},
	{Pause, 2 * time.Second, unreachable, unreachable, unlisted},
	{SlowDisk, 3400 * time.Millisecond, badDisk, none, none},
	{HungDisk, 3400 * time.Millisecond, badDisk, badDisk, none},
	{FullDisk, 2 * time.Second, unreachable, unreachable, none},
	{FailingDisk, 2 * time.Second, unreachable, unreachable, none},
	{SlowCPU, 2 * time.Second, none, none, none},
	{CutBoth, 2 * time.Second, unreachable, unreachable, unlisted},
	{CutInbound, 2 * time.Second, unreachable, unreachable, unlisted},
	{CutOutbound, 2 * time.Second, unreachable, unreachable, unlisted},
	{PacketLoss, 6 * time.Second, none, none, none}, // see isKnownLimitation
}

// Cells returns every fault on every role to which it applies.
func Cells() (cells []Cell) {
	for _, row := range table {
		cells = append(cells,
			Cell{row.fault, Leader, row.maxDelay, row.leader},
			Cell{row.fault, Follower, maxDelayWithHealthyLeader, row.member},
			Cell{row.fault, NonVoter, maxDelayWithHealthyLeader, row.member},
			Cell{row.fault, Proxy, maxDelayWithHealthyLeader, row.proxy})
	}
	return append(cells, Cell{KillWithSlowFollower, Leader, 30 * time.Second, unreachable})
}
