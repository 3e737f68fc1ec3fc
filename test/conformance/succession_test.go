//go:build e2e

package conformance

import "testing"

func TestClient_Priority_OrdersStandbysWithoutPreemption(t *testing.T) {
	forEachLanguage(t, func(f *fixture, p *program) {
		election := p.lockName("mailer")
		p.send("lead", "leader", election, longTTL, "value=leader")
		p.await("leader", "acquired")
		for i, standby := range [][2]string{{"low", "1"}, {"high", "1000"}, {"also-high", "1000"}} {
			p.send("lead", standby[0], election, longTTL, "value="+standby[0], "priority="+standby[1])
			f.awaitElection(election, "leader", i+1)
		}
		order := []string{"leader", "high", "also-high", "low"}
		for i, next := range order[1:] {
			p.send("cancel", order[i])
			p.await(next, "acquired")
		}
	})
}

// TestClient_LeadershipTransferred_StopsWorkAndCampaignsAgain uses a TTL that outlasts the test, so the successor leads
// only if the old leader resigns.
func TestClient_LeadershipTransferred_StopsWorkAndCampaignsAgain(t *testing.T) {
	forEachLanguage(t, func(f *fixture, p *program) {
		election := p.lockName("mailer")
		p.send("lead", "old", election, longTTL, "value=old", "priority=9")
		token := p.token("old")
		p.send("lead", "new", election, longTTL, "value=new")
		f.awaitElection(election, "old", 1)

		f.faultInjector.(*realSidecar).transferLeadership(election, token)
		p.awaitLoss("old", "transferred")
		p.wantOrder("old stopped", "new acquired")
		f.awaitElection(election, "new", 1)
		p.send("cancel", "new")
		p.awaitCount("old", "acquired", 2)
	})
}
