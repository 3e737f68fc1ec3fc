package clusterview

import (
	"slices"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// maxListedProxies is the maximum number of proxies that a LivenessReport lists individually.
const maxListedProxies = 8

// LivenessReport tells a node when the leader last heard from the others. Its size does not depend on the number of
// proxies: it lists the members and a few exceptional proxies, and gives one bound for all other proxies in the view.
type LivenessReport struct {
	Nodes        []NodeLiveness `json:"nodes"`
	OtherProxies Liveness       `json:"other_proxies,omitzero"` // the worst case among the proxies that Nodes does not list
}

// Liveness is the leader's contact with a node, or with a set of nodes.
type Liveness struct {
	SinceContact time.Duration `json:"since_contact"` // time since the last contact; about 292 years if there was none
	Connected    bool          `json:"connected"`     // whether it is currently connected to the leader
}

// NodeLiveness is the leader's information about one node.
type NodeLiveness struct {
	ID string `json:"id"`
	Liveness
	Incarnation peer.Incarnation `json:"incarnation"`
}

// ProxySurvey is the part of a LivenessReport that requires iterating over all proxies. The leader reuses it for many
// pings, which can only make the reported contact older than it is.
type ProxySurvey struct {
	listed             []*Node   // the members and the exceptional proxies
	oldestOtherContact time.Time // the oldest last contact among the other proxies
	othersConnected    bool
}

// SurveyProxies examines the leader's contact with the proxies in v. A proxy is exceptional if it is late, is
// disconnected, or has restarted since v was built.
func (t *Table) SurveyProxies(v *ClusterView) ProxySurvey {
	now := time.Now()
	survey := ProxySurvey{oldestOtherContact: now, othersConnected: true}
	exceptions := 0
	for _, s := range v.Nodes {
		if s.Role != Proxy {
			survey.listed = append(survey.listed, s)
			continue
		}
		r := t.Get(s.ID)
		connected := r.IsConnected()
		contact := r.ForwardConn.LastPing
		if exceptions < maxListedProxies &&
			(!connected || now.Sub(contact) > liveness.MaxPingInterval || r.Incarnation.InstanceID != s.Incarnation.InstanceID) {
			survey.listed = append(survey.listed, s)
			exceptions = exceptions + 1
			continue
		}
		survey.othersConnected = survey.othersConnected && connected
		if contact.Before(survey.oldestOtherContact) {
			survey.oldestOtherContact = contact
		}
	}
	return survey
}

// BuildLivenessReport returns the leader's report for a ping response. own is the leader's incarnation, which lets
// peers reject a stale copy of its data directory.
func (t *Table) BuildLivenessReport(survey ProxySurvey, own peer.Incarnation) LivenessReport {
	report := LivenessReport{OtherProxies: Liveness{time.Since(survey.oldestOtherContact), survey.othersConnected}}
	for _, s := range survey.listed {
		r := t.Get(s.ID)
		if s.ID == t.Self.ID {
			r.Incarnation = own
		}
		report.Nodes = append(report.Nodes, NodeLiveness{s.ID, Liveness{t.SinceContact(*s, true), r.IsConnected()}, r.Incarnation})
	}
	return report
}

// receivedReport is a LivenessReport and the time at which it arrived.
type receivedReport struct {
	LivenessReport
	at time.Time
}

// lists reports whether the report has an individual entry for a node.
func (r *LivenessReport) lists(id string) bool {
	return slices.ContainsFunc(r.Nodes, func(n NodeLiveness) bool { return n.ID == id })
}

// RecordPong records the leader's response to a ping sent at sentAt. viewVersion is the version of the view that the
// report describes. Its bound for the other proxies is ignored if this node has a different view, which may list
// proxies that the bound does not cover.
func (t *Table) RecordPong(sentAt time.Time, leader string, viewVersion uint64, report LivenessReport) {
	now := time.Now()
	connected := []string{leader}
	record := func(id string, l Liveness) {
		t.RecordContact(id, now.Add(-l.SinceContact))
		if l.Connected {
			connected = append(connected, id)
		}
	}
	for _, n := range report.Nodes {
		record(n.ID, n.Liveness)
		if n.ID != t.Self.ID {
			t.RecordIncarnation(n.ID, n.Incarnation)
		}
	}
	t.mu.Lock()
	current := t.view != nil && t.view.Version == viewVersion
	tracked := t.trackedNodesLocked()
	if t.report = nil; current {
		t.report = &receivedReport{report, now}
	}
	t.mu.Unlock()
	for _, s := range tracked {
		if current && s.Role == Proxy && !report.lists(s.ID) {
			record(s.ID, report.OtherProxies)
		}
	}
	t.SetConnectedToLeader(connected...)
	t.RecordLeaderContact(sentAt, leader)
}

// RecordLeaderContact records that the leader has responded to a ping sent at sentAt. Unlike RecordPong, it does not
// refresh what is known about any other node.
func (t *Table) RecordLeaderContact(sentAt time.Time, leader string) {
	now := time.Now()
	t.RecordContact(leader, now)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastAnsweredPingAt = sentAt
	t.lastPongAt = now
	t.lastLeaderAt = now
}

// SinceContact returns the time since the last contact with a node. The leading argument is true if this node is the
// Raft leader. The leader measures its contact with a proxy by the proxy's last ping. Other nodes rely on what the
// leader reports, which for most proxies is an upper bound.
func (t *Table) SinceContact(s Node, leading bool) time.Duration {
	r := t.Get(s.ID)
	switch {
	case s.ID == t.Self.ID:
		return 0
	case s.Role != Proxy:
		return r.SinceLastContact()
	case leading:
		return time.Since(r.ForwardConn.LastPing)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.report == nil || t.report.lists(s.ID) {
		return r.SinceLastContact()
	}
	return min(r.SinceLastContact(), time.Since(t.report.at.Add(-t.report.OtherProxies.SinceContact)))
}
