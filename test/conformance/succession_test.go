//go:build e2e

package conformance

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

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

// TestClient_StandbyFrozen_IsSkippedAndCampaignsAgain uses a TTL that outlasts the test.
func TestClient_StandbyFrozen_IsSkippedAndCampaignsAgain(t *testing.T) {
	f, programs := startWithSingleNode(t)
	for _, p := range programs {
		election := p.lockName("mailer")
		leadership, err := f.competitor.Campaign(t.Context(), election, "leader", client.HoldOptions{})
		if err != nil {
			t.Fatal(err)
		}
		p.send("lead", "standby", election, longTTL)
		f.awaitElection(election, "leader", 1)
		f.startCompetitor(p, "standby", election, true)
		p.signal(syscall.SIGSTOP)
		if err := testcluster.WaitUntilSuspended(p.cmd.Process.Pid); err != nil {
			t.Fatal(err)
		}
		if err := leadership.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range programs {
		p.await("standby", competitorGranted)
		p.signal(syscall.SIGCONT)
		p.await("standby", "acquired")
		p.wantCount("standby", "acquired", 1)
	}
}

// TestClient_LeadershipOffered_RespondsImmediately repeats the offer after every keepalive. A client that sent only its
// periodic keepalives would need several minutes to get the grant.
func TestClient_LeadershipOffered_RespondsImmediately(t *testing.T) {
	t.Parallel()
	const offers = 300
	sidecar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		w.Header().Set("Content-Type", "application/x-ndjson")
		var hold api.PipelineRequest
		for lines, offered := bufio.NewScanner(r.Body), 0; lines.Scan(); _ = control.Flush() {
			var request api.PipelineRequest
			_ = json.Unmarshal(lines.Bytes(), &request)
			switch {
			case request.Op == "hold":
				hold = request
				fmt.Fprintf(w, `{"id":%d,"event":"queued","position":1}`+"\n", hold.ID)
			case offered > offers:
				fmt.Fprintf(w, `{"id":%d,"status":200,"holds":[{"request_ids":[%d],"valid_for_ms":%d}]}`+"\n",
					request.ID, hold.ID, longTTL*1000)
			default:
				fmt.Fprintf(w, `{"id":%d,"status":200,"holds":[]}`+"\n", request.ID)
			}
			switch {
			case hold.ID == 0:
				continue
			case offered < offers:
				fmt.Fprintf(w, `{"id":%d,"event":"offered"}`+"\n", hold.ID)
			case offered == offers:
				fmt.Fprintf(w, `{"id":%d,"status":201,"lease":%q,"token":1,"ttl_ms":%d,"valid_for_ms":1}`+"\n",
					hold.ID, hold.Lease, longTTL*1000)
			}
			offered++
		}
	}))
	t.Cleanup(sidecar.Close) // after the programs have been killed
	for _, p := range startAll(t, sidecar.URL) {
		p.send("lead", "standby", "mailer", longTTL)
		p.await("standby", "acquired")
	}
}
