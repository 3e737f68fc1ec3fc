package httpapi_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/apitest"
)

// lagPanicNode panics the first time that the middleware asks about its replica.
type lagPanicNode struct {
	*fakeNode
	asked bool
}

func (n *lagPanicNode) IsReplicaLagging() bool {
	if !n.asked {
		n.asked = true
		panic("test")
	}
	return false
}

func TestMiddleware_Panic_SkipsTheHandler(t *testing.T) {
	node := &lagPanicNode{fakeNode: newFakeNode()}
	h := httpapi.New(httpapi.Config{Node: node, Keys: newKeyring(t, apitest.AuthFile)}).Handler()
	resp := doRequest(t, h, withKey(formRequest("POST", "/v1/locks/a", ""), apitest.AllPermissionsKey))
	if resp.StatusCode != http.StatusInternalServerError || node.proposed() != 0 {
		t.Errorf("status %d after %d commands, want 500 after none", resp.StatusCode, node.proposed())
	}
}

func TestAdmit_OverRequestLimit_ShortensWait(t *testing.T) {
	node := newFakeNode()
	a := httpapi.New(httpapi.Config{Node: node})
	a.ExhaustBudgets("requests")
	doRequest(t, a.Handler(), formRequest("PUT", "/v1/elections/e", "wait=5s&lease="+clientLeaseID))
	if node.waited != time.Second {
		t.Errorf("the renewal may wait for %v, want 1s", node.waited)
	}
}

func TestLeaseRequest_OutlivesItsClient(t *testing.T) {
	client, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	node := newFakeNode()
	node.do = func(ctx context.Context, c lease.Command) (locks.TimedResult, error) {
		if disconnect(); ctx.Err() != nil {
			t.Error("the disconnect canceled the command")
		}
		return grantedResult(c), nil
	}
	h := httpapi.New(httpapi.Config{Node: node}).Handler()
	for _, method := range []string{"PUT", "DELETE"} {
		doRequest(t, h, formRequest(method, "/v1/leases/"+clientLeaseID, "").WithContext(client))
		node.lastCommand(t)
	}
}
