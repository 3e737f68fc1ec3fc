package cli

import (
	"slices"
	"testing"

	"github.com/sidelock/sidelock/server/config"
)

func TestLimits_ChangesGivenLimitsAndPrintsAll(t *testing.T) {
	s, dir := newFakeSidecar(t), t.TempDir()
	s.listenUnix(t, dir+"/"+config.AdminSocketName)
	response := `{"max_leases":200000,"max_state_mib":32,"min_ttl_ms":1500}`
	s.on("PUT /v1/cluster/limits", 200, response)
	// The environment variables for `serve` must not change the limits.
	env := []string{"SIDELOCK_INITIAL_MAX_LEASES=100", "SIDELOCK_INITIAL_MAX_STATE_MIB=1"}
	limits := func(args ...string) invocationResult {
		return invoke(t, env, append([]string{"limits", "--data-dir", dir}, args...)...)
	}
	wantText(t, limits().stdout, `
		LIMIT          VALUE
		max-leases     200000
		max-state-mib  32
		min-ttl        1.5s
	`)
	if got := limits("--max-leases", "200000", "--min-ttl", "1500ms", "--output", "json").stdout; !sameJSON(t, got, response) {
		t.Errorf("%s", got)
	}
	want := []string{"PUT /v1/cluster/limits", "PUT /v1/cluster/limits?max_leases=200000&min_ttl=1.5s"}
	if got := s.requests(); !slices.Equal(got, want) {
		t.Errorf("asked %q, want %q", got, want)
	}
	for _, flag := range []string{"--max-leases", "--max-state-mib", "--min-ttl"} {
		if out := limits(flag, "0"); out.code != ExitUsage {
			t.Errorf("%s 0: %+v", flag, out)
		}
	}
	s.on("PUT /v1/cluster/limits", 504, `{"code":"outcome_unknown","title":"It may have happened","status":504}`)
	mustContain(t, limits("--max-leases", "500").stderr, "`sidelock limits` shows the limits in effect")
}
