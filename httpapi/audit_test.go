package httpapi_test

import (
	"log/slog"
	"regexp"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/test/support/apitest"
)

// events returns the events of an audit log, and fails the test if a line lacks the key.
func events(t *testing.T, log *safeBuffer, key string) (all string) {
	t.Helper()
	for _, line := range regexp.MustCompile(`msg=(\w+) (.*)\n`).FindAllStringSubmatch(log.String(), -1) {
		all += line[1] + " "
		if !regexp.MustCompile("^key=" + key + " ").MatchString(line[2]) {
			t.Errorf("%s does not name the key %s", line[0], key)
		}
	}
	return all
}

func TestAudit_HoldThatWaits_RecordsGrantAndDisconnect(t *testing.T) {
	h, log := newFakeHold(waiting), &safeBuffer{}
	addr := serve(t, httpapi.Config{Node: holdNode(h), Keys: ringOf(t, apitest.KeysFile),
		Audit: slog.New(slog.NewTextHandler(log, nil))})
	s := open(t, addr, post("/v1/locks/team-a/hold", "Authorization: Bearer "+apitest.TeamKey))
	s.line()
	if got := events(t, log, "team"); got != "" {
		t.Errorf("while it waits: %s", got)
	}
	h.become(func(now *raftnode.HoldState) { *now = holding })
	s.line()
	if got := events(t, log, "team"); got != "granted " {
		t.Errorf("when it holds: %s", got)
	}
	_ = s.conn.Close()
	receive(t, h.ended)
	if got := events(t, log, "team"); got != "granted released " {
		t.Errorf("in the end: %s", got)
	}
}

func TestAudit_CandidateThatAsks_RecordsItsLeadOnce(t *testing.T) {
	node, log := newFakeNode(), &safeBuffer{}
	h := httpapi.New(httpapi.Config{Node: node, Keys: ringOf(t, apitest.KeysFile),
		Audit: slog.New(slog.NewTextHandler(log, nil))}).Handler()
	for _, leads := range []string{"", "team-a"} { // this sidecar learns it from the first renewal
		node.leads = leads
		r := withKey(formRequest("PUT", "/v1/elections/team-a?lease="+chosen, ""), apitest.TeamKey)
		if resp := ask(t, h, r); resp.StatusCode != 200 || node.last(t).Op != lease.OpRenew {
			t.Errorf("status %d", resp.StatusCode)
		}
	}
	if got := events(t, log, "team"); got != "granted " {
		t.Error(got)
	}
}
