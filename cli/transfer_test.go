package cli

import (
	"strings"
	"testing"
)

func TestTransfer_NotPossible_SaysThatNothingWasDone(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("GET /v1/elections/alone", 200, bossLed)
	s.on("POST /v1/elections/alone/transfer", 409, `{"code":"no_successor","status":409,"detail":"no standby has this owner"}`)
	s.on("GET /v1/elections/idle", 200, `{"name":"idle","leader":null,"standbys":[],"index":3}`)
	s.on("GET /v1/elections/busy", 200, strings.Replace(bossLed, `"token":48,`, `"token":48,"end_reason":"transferred",`, 1))
	for name, why := range map[string]string{
		"alone": "web-0 still leads election alone: no standby has this owner",
		"idle":  "election idle has no leader",
		"busy":  "already stopping (transferred)",
	} {
		out := invokeOn(t, s, ExitFailed, "transfer", name, "--to", "web-9", "--data-dir", dir)
		mustContain(t, out.stderr, "nothing was done", why)
	}
	invokeOn(t, s, ExitUsage, "transfer", "alone", "--to", "", "--data-dir", dir)
}

func TestRevocation_ExplicitLease_NamesItsOtherGrants(t *testing.T) {
	const response = `{"also_revoked":[{"kind":"lock","name":"disk-b","token":49}]}`
	const want = "also revoked lock disk-b (token 49)"
	s, dir := newAdminSidecar(t)
	s.on("DELETE /v1/locks/nightly/holders/42", 200, response)
	out := invokeOn(t, s, ExitOK, "force-release", "nightly", "--token", "42", "--message", "stuck", "--data-dir", dir)
	mustContain(t, out.stdout, want)

	// The grant is gone even if the successor never takes over.
	s.on("GET /v1/elections/boss", 200, `{"name":"boss","leader":null,"standbys":[],"index":6}`)
	s.overrideFirst("GET /v1/elections/boss", 1, bossLed)
	s.on("POST /v1/elections/boss/transfer", 202, response)
	mustContain(t, invokeOn(t, s, ExitFailed, "transfer", "boss", "--data-dir", dir).stdout, want)
}
