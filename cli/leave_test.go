package cli

import (
	"testing"
	"time"
)

func TestLeave_WaitsUntilNodeNoLongerVotes(t *testing.T) {
	const voter, proxy = `{"node":{"role":"voter"}}`, `{"node":{"role":"proxy"}}`
	for name, test := range map[string]struct {
		configure func(*fakeSidecar)
		wantExit  int
		want      string
	}{
		"replaced":   {func(s *fakeSidecar) { s.overrideFirst("GET /v1/cluster", 60, voter) }, ExitOK, "n1 does not vote"},
		"last voter": {func(s *fakeSidecar) { s.on("GET /v1/cluster", 200, voter) }, ExitOK, "n1 still votes"},
		"slow":       {func(s *fakeSidecar) { s.onDelayed("GET /v1/cluster", time.After(10*time.Second), proxy) }, ExitOK, "n1 does not vote"},
		"hung":       {func(s *fakeSidecar) { s.onDelayed("GET /v1/cluster", nil, proxy) }, ExitFailed, "failed to check"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *fakeSidecar) {
				s.on("POST /v1/cluster/leave", 200, `{"state":"leaving","name":"n1","id":"n_aaaa"}`)
				s.on("GET /v1/cluster", 200, proxy)
				test.configure(s)
				out := invokeOn(t, s, test.wantExit, "leave", "--data-dir", "/data")
				mustContain(t, out.stdout+out.stderr, test.want)
			})
		})
	}
}

func TestLeave_NoAdminSocket_DoesNotUseServer(t *testing.T) {
	s, dir := newFakeSidecar(t), t.TempDir()
	mustContain(t, invokeOn(t, s, ExitFailed, "leave", "--data-dir", dir).stderr, dir+"/admin.sock", "--data-dir")
	invokeOn(t, s, ExitUsage, "leave", "--server", "localhost:5625")
	if got := s.requests(); len(got) > 0 {
		t.Errorf("the server received %v", got)
	}
}
