package httpapi_test

import (
	"context"
	"log/slog"
	"regexp"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestTransfer_RequiresAdministratorAndIsAudited(t *testing.T) {
	node, log, result := newFakeNode(), &safeBuffer{}, lease.Result{
		Owner:         "web-0",
		Token:         5,
		ReleaseResult: lease.ReleaseResult{Successor: "web-1"},
	}
	node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
		return locks.TimedResult{Result: result}, nil
	}
	open := httpapi.New(httpapi.Config{Node: node, AuditLogger: slog.New(slog.NewTextHandler(log, nil))})
	keyed := httpapi.New(httpapi.Config{Node: node, Keys: newKeyring(t, apitest.AuthFile)})
	const path = "/v1/elections/team-a/transfer"
	want := func(what string, got, status int) {
		t.Helper()
		if got != status {
			t.Errorf("%s: status %d, want %d", what, got, status)
		}
	}
	want("no key", doRequest(t, open.Handler(), formRequest("POST", path, "token=5")).StatusCode, 403)
	want("write key", doRequest(t, keyed.Handler(), withKey(formRequest("POST", path, "token=5"), apitest.TeamReadWriteKey)).StatusCode, 403)
	want("no token", doRequest(t, open.AdminHandler(), formRequest("POST", path, "")).StatusCode, 400)
	want("empty successor", doRequest(t, open.AdminHandler(), formRequest("POST", path, "token=5&to=")).StatusCode, 400)
	want("administrator", doRequest(t, open.AdminHandler(), formRequest("POST", path, "token=5&to=web-1")).StatusCode, 202)
	if c := lastCommandAs[*lease.Transfer](t, node); c.Token != 5 || c.Successor != "web-1" {
		t.Errorf("command is %+v", c)
	}
	result = lease.Result{Code: lease.NoSuccessor, Rejection: lease.Rejection{Detail: lease.DetailNoStandby}}
	want("no standby", doRequest(t, open.AdminHandler(), formRequest("POST", path, "token=5")).StatusCode, 409)
	if records := regexp.MustCompile(`msg=transferred .*election=team-a owner=web-0 token=5 successor=web-1\n`).FindAllString(log.String(), -1); len(records) != 1 {
		t.Errorf("audit log:\n%s", log)
	}
}

func TestCampaign_Priority_IsPassedOnOrRejected(t *testing.T) {
	node := newFakeNode()
	h := httpapi.New(httpapi.Config{Node: node}).Handler()
	doRequest(t, h, formRequest("POST", "/v1/elections/a", "priority=1000"))
	if c := lastCommandAs[*lease.Acquire](t, node); c.Priority != 1000 || c.SpecifiedFields&lease.FieldPriority == 0 {
		t.Errorf("command is %+v", c)
	}
	for _, target := range []string{"/v1/elections/a?priority=1001", "/v1/elections/a?priority=-1", "/v1/locks/a?priority=1"} {
		if resp := doRequest(t, h, formRequest("POST", target, "")); resp.StatusCode != 400 {
			t.Errorf("%s: status %d", target, resp.StatusCode)
		}
	}
}
