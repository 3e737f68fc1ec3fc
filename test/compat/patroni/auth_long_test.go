//go:build long

package patroni

import (
	"net/http"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestPatroni_UnauthenticatedChanges_AreRejected(t *testing.T) {
	testenv.Require(t, "patroni", "patronictl")
	t.Parallel()
	c := startCluster(t, sidelockStore)
	primary, _ := c.awaitHealthy()
	const change = `{"maximum_lag_on_failover": 2097152}`
	for _, err := range []error{
		checkStatus(http.MethodPatch, primary.rest+"/config", change, http.StatusUnauthorized),
		checkStatus(http.MethodPost, primary.rest+"/reload", "", http.StatusUnauthorized),
		checkStatus(http.MethodPut, primary.client+"/v1/kv/service/main/other", "x", http.StatusUnauthorized),
		checkStatus(http.MethodPatch, "patroni:"+c.secrets.restPassword+"@"+primary.rest+"/config", change, http.StatusOK),
		checkStatus(http.MethodOptions, primary.rest+"/primary", "", http.StatusOK), // HAProxy's health check
	} {
		if err != nil {
			t.Error(err)
		}
	}
	c.control("pause", "--wait")
}
