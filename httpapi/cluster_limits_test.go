package httpapi_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestChangeLimits_UpdatesOnlyGivenLimits(t *testing.T) {
	node := newFakeNode()
	now := lease.DefaultSettings()
	node.do = func(_ context.Context, c lease.Command) (locks.TimedResult, error) {
		now = now.WithOverrides(*c.(*lease.Configure).Settings)
		return locks.TimedResult{Result: lease.Result{Settings: &now}}, nil
	}
	api := httpapi.New(httpapi.Config{Node: node})
	for _, step := range []struct{ body, want string }{
		{"", `{"max_leases":1000000,"max_state_mib":1024,"min_ttl_ms":1000}`},
		{"max_leases=200", `{"max_leases":200,"max_state_mib":1024,"min_ttl_ms":1000}`},
		{"max_state_mib=64", `{"max_leases":200,"max_state_mib":64,"min_ttl_ms":1000}`},
		{"min_ttl=5s&max_leases=300", `{"max_leases":300,"max_state_mib":64,"min_ttl_ms":5000}`},
	} {
		resp := doRequest(t, api.AdminHandler(), formRequest("PUT", "/v1/cluster/limits", step.body))
		if got := bodyOf(t, resp); resp.StatusCode != 200 || got != step.want+"\n" {
			t.Errorf("%s: %d %s\nwant %s", step.body, resp.StatusCode, got, step.want)
		}
	}
	node.minTTL = 5 * time.Second // the Raft leader has --raft-timing wan
	wantInvalid(t, doRequest(t, api.AdminHandler(), formRequest("PUT", "/v1/cluster/limits", "min_ttl=4s")), "min_ttl")
	wantRejection(t, doRequest(t, api.Handler(), formRequest("PUT", "/v1/cluster/limits", "")), 403, "forbidden")
}
