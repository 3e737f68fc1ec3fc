package raftnode

import (
	"time"

	"github.com/sidelock/sidelock/lease"
)

// leaderReport records that a sidecar reported one of its candidates as the leader of an election.
type leaderReport struct {
	host  string
	at    time.Time
	token lease.Token
	valid time.Duration
}

// pollLeaders queries every sidecar, as a load balancer does through /health/leader.
func (c *testClient) pollLeaders() {
	for _, h := range c.cluster.hosts {
		n := h.runningNode()
		if n == nil {
			continue
		}
		if token, valid, leads := n.IsLeader("election"); leads {
			c.history.mu.Lock()
			c.history.leaderReports = append(c.history.leaderReports, leaderReport{h.name, time.Now(), token, valid})
			c.history.mu.Unlock()
		}
	}
}

// recordRelease records that a client has finished releasing a lease through a sidecar.
func (c *testClient) recordRelease(id lease.ID, through *testHost) {
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	if c.history.releasedVia[id] == nil {
		c.history.releasedVia[id] = map[string]bool{}
	}
	c.history.releasedVia[id][through.name] = true
}

// checkLeaderReports checks that no sidecar reports a candidate as the leader after its grant has expired or been
// released (P3, P13). A release through another sidecar is exempt, because this one may not have learned of it.
func (v *historyChecker) checkLeaderReports() {
	ends := map[lease.Token]replayedEvent{}
	for _, e := range v.replay.events {
		if e.Kind == lease.KindElection && (e.Type == lease.EventExpired || e.Type == lease.EventReleased ||
			e.Type == lease.EventDisconnected) {
			ends[e.Token] = e
		}
	}
	for _, c := range v.history.leaderReports {
		e, ended := ends[c.token]
		switch {
		case !ended:
		case e.Type == lease.EventExpired && e.at.Before(c.at.Add(c.valid)):
			v.t.Errorf("%s said at %s that token %d leads for %v; it expired before\n%s", c.host, formatTime(c.at), c.token, c.valid,
				v.describeLease(e.Lease))
		case e.Type != lease.EventExpired && e.at.Before(c.at) && v.history.releasedVia[e.Lease][c.host]:
			v.t.Errorf("%s said at %s that token %d leads; it was given up through this sidecar\n%s", c.host, formatTime(c.at),
				c.token, v.describeLease(e.Lease))
		}
	}
}

func formatTime(t time.Time) string { return t.Format("04:05.000000") }
