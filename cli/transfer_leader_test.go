package cli

import (
	"strings"
	"testing"
)

func TestTransferLeader_NoOtherCandidate_DoesNothing(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("GET /v1/elections/alone", 200, bossLed[:strings.Index(bossLed, `"candidates"`)]+`"candidates":[]}`)
	s.on("GET /v1/elections/idle", 200, `{"name":"idle","leader":null,"candidates":[],"index":3}`)
	for name, why := range map[string]string{"alone": "web-0 is the only candidate in election alone", "idle": "election idle has no leader"} {
		out := invokeOn(t, s, ExitFailed, "transfer-leader", name, "--data-dir", dir)
		mustContain(t, out.stderr, "nothing was done: "+why)
	}
	for _, asked := range s.requests() {
		if !strings.HasPrefix(asked, "GET ") {
			t.Errorf("asked %s", asked)
		}
	}
}
