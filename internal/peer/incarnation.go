package peer

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"
)

// A data directory that was copied or rolled back can vote twice in a term and can be missing acknowledged entries,
// yet it looks valid by itself. Every node therefore reports its progress in its hello, and its peers remember it:
// the boot count, term and commit index never decrease, and each boot corresponds to one process. Both sides of a
// connection reject a node whose progress has gone backward, or whose identity is in use by another live process.
//
// A copy of a stopped node that is started instead of the original counts as that node and is accepted. Two cases go
// undetected: a rollback that loses only progress the peers have not yet seen (a boot is reported immediately, an
// index within one ping), and a node that none of its peers remembers.

// duplicateIdleTimeout is how long a process must be idle before another process with the same identity may replace
// it while its connections are still open, as they are after a power loss.
const duplicateIdleTimeout = 2 * time.Second

// activityConn is an accepted connection that records when data last arrived and which process of the node it belongs
// to.
type activityConn struct {
	net.Conn
	instance  string
	bootCount uint64
	opened    time.Time
	lastRead  atomic.Int64 // nanoseconds from opened to the last data; monotonic, so unaffected by clock changes
}

func (h *activityConn) Read(b []byte) (int, error) {
	n, err := h.Conn.Read(b)
	if n > 0 {
		h.lastRead.Store(int64(time.Since(h.opened)))
	}
	return n, err
}

// idleTime returns the time since data last arrived.
func (h *activityConn) idleTime() time.Duration {
	return time.Since(h.opened) - time.Duration(h.lastRead.Load())
}

// verifyIncarnation returns the reason for rejecting a node of this cluster based on its hello. If the node is
// accepted, it records the node's progress and returns an empty code.
func (reg *Registry) verifyIncarnation(h Hello) (Code, string) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	r := reg.entryLocked(h.NodeID)
	prev, cur := r.Incarnation, h.Incarnation
	isOtherProcess := prev.Instance != "" && prev.Instance != cur.Instance
	switch {
	case isOtherProcess && r.hasOtherLiveProcess(cur.Instance):
		return CodeDuplicateNode, duplicateNodeMessage(h)
	case cur.BootCount < prev.BootCount, cur.BootCount == prev.BootCount && isOtherProcess:
		return CodeSuperseded,
			fmt.Sprintf(
				"node %s (%s) has been superseded by a later start (last seen at boot %d, this is boot %d): "+
					"its data directory was copied or rolled back, so it could vote twice. Stop this process; "+
					"if no other copy is running, move its data directory away and restart it to join as a new member",
				h.NodeID, h.Name, prev.BootCount, cur.BootCount)
	// Compare progress only across processes, because hellos from one process may arrive out of order.
	case isOtherProcess && (r.rolledBack == cur.Instance || cur.Term < prev.Term || cur.LastIndex < prev.Committed):
		r.rolledBack = cur.Instance
		return CodeRolledBack,
			fmt.Sprintf(
				"the data directory of node %s (%s) is behind what that node reported earlier (now term %d and index %d, "+
					"earlier %d and %d): it was rolled back and has lost votes or entries. "+
					"Move it away and restart the node to join as a new member",
				h.NodeID, h.Name, cur.Term, cur.LastIndex, prev.Term, prev.Committed)
	}
	r.recordProgress(cur)
	return "", ""
}

func duplicateNodeMessage(h Hello) string {
	return fmt.Sprintf(
		"another running process uses the same data (node %s, %s): stop the copy and move its data directory away; "+
			"when restarted, it will join as a new node",
		h.NodeID, h.Name)
}

// hasOtherLiveProcess reports whether a process of the node other than instance is alive, meaning that it is
// connected or has recently sent data on any connection. Registry.mu must be held.
func (r *registryEntry) hasOtherLiveProcess(instance string) bool {
	if r.IsConnected() {
		return true
	}
	for c := range r.conns {
		if c.instance != instance && c.idleTime() < duplicateIdleTimeout {
			return true
		}
	}
	return false
}

// RecordProgress records the progress of a node, as reported by a trusted member.
func (reg *Registry) RecordProgress(id string, cur Incarnation) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.entryLocked(id).recordProgress(cur)
}

// recordProgress records the progress of the node. Registry.mu must be held.
func (r *registryEntry) recordProgress(cur Incarnation) {
	prev := r.Incarnation
	if cur.BootCount < prev.BootCount {
		return
	}
	if cur.BootCount == prev.BootCount && prev.Instance != "" {
		cur.Instance = prev.Instance
	}
	cur.Term, cur.Committed = max(prev.Term, cur.Term), max(prev.Committed, cur.Committed)
	r.Incarnation = cur
}

// trackConn registers a connection whose hello was accepted. It returns the connection to use and the connections of
// earlier processes of the same node, which the caller must close. The caller must call done when the connection has
// closed.
func (reg *Registry) trackConn(c net.Conn, h Hello) (tracked net.Conn, stale []net.Conn, done func()) {
	conn := &activityConn{Conn: c, instance: h.Incarnation.Instance, bootCount: h.Incarnation.BootCount, opened: time.Now()}
	reg.mu.Lock()
	defer reg.mu.Unlock()
	r := reg.entryLocked(h.NodeID)
	for other := range r.conns {
		if other.bootCount < conn.bootCount {
			stale = append(stale, other.Conn)
		}
	}
	r.conns[conn] = struct{}{}
	return conn, stale, func() {
		reg.mu.Lock()
		defer reg.mu.Unlock()
		delete(r.conns, conn)
	}
}

// acceptsProbeIdentity reports whether the sender of a probe is the node that it claims to be, rather than a copy of
// its data directory. Only then is its address recorded in the registry. A probe gets a response either way.
func (p *Mux) acceptsProbeIdentity(self Identity, h Hello, dialedAddr string) bool {
	if self.ClusterID == "" || h.ClusterID != self.ClusterID || self.Epoch.Differs(h.Epoch) {
		return false
	}
	code, _ := p.checkIncarnation(h, dialedAddr)
	return code == ""
}

// detectRollback returns the reason why this node must stop because a peer remembers more of its progress than it
// has, or "" if it can continue. self is the current state, read after the hello h arrived. Within one process, term
// and log go backward only if the whole machine was reverted to a snapshot of its disk and memory. Only the node
// itself can detect that, because a peer may receive hellos out of order.
func detectRollback(self Identity, h Hello) string {
	cur, seen := self.Incarnation, h.PeerIncarnation
	switch {
	case h.Target != self.NodeID || seen.Instance == "":
		return ""
	case seen.Instance != cur.Instance && seen.BootCount >= cur.BootCount:
		return fmt.Sprintf(
			"node %s (%s) reports that this node, %s, has been superseded by a later start (last seen at boot %d, "+
				"this is boot %d): the data directory was copied or rolled back, so this node could vote twice. "+
				"If no other copy is running, move the data directory away and restart to join as a new member",
			h.NodeID, h.Name, self.NodeID, seen.BootCount, cur.BootCount)
	case seen.Term > cur.Term || seen.Committed > cur.LastIndex:
		return fmt.Sprintf(
			"node %s (%s) reports that this node, %s, was once ahead of its current state (earlier term %d and index %d, "+
				"now %d and %d): the data directory was copied or rolled back, or the machine was reverted to a snapshot, "+
				"so votes or entries were lost. If no other copy is running, "+
				"move the data directory away and restart to join as a new member",
			h.NodeID, h.Name, self.NodeID, seen.Term, seen.Committed, cur.Term, cur.LastIndex)
	}
	return ""
}

// duplicateProbeTimeout limits the probe for another process with the same identity. The probe runs once for each new
// process of a known node, and takes the full time only if the machine at the last known address is down.
const duplicateProbeTimeout = 500 * time.Millisecond

// checkIncarnation returns the reason for rejecting a node of this cluster, or an empty code if it is accepted. If
// the process is new to this node, it first probes the node's last known address; if another process responds there,
// the new one is a duplicate. dialedAddr is empty for an inbound connection.
func (p *Mux) checkIncarnation(h Hello, dialedAddr string) (Code, string) {
	if p.probeForDuplicate(h, dialedAddr) {
		return CodeDuplicateNode, duplicateNodeMessage(h)
	}
	return p.cfg.Registry.verifyIncarnation(h)
}

func (p *Mux) probeForDuplicate(h Hello, dialedAddr string) bool {
	last := p.cfg.Registry.Get(h.NodeID)
	if last.Address == "" || last.Address == dialedAddr || last.Incarnation.Instance == h.Incarnation.Instance {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.WithRTT(duplicateProbeTimeout))
	defer cancel()
	// A probe with a target only requests the identity. The responder does not probe the caller in turn, or two nodes
	// could probe each other forever.
	conn, remote, err := p.dialAddr(ctx, 0, KindProbe, last.Address, h.NodeID)
	if err != nil {
		return false
	}
	conn.Close()
	return remote.ClusterID == h.ClusterID && remote.Incarnation.Instance != h.Incarnation.Instance
}
