//go:build unix

package cli

import (
	"os"
	"testing"
)

func TestRun_NestedUnderSameLock_IsRejected(t *testing.T) {
	t.Parallel()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	inner := asProgramVar + "=yes " + executable + " run "
	for name, tc := range map[string]struct{ outer, flags string }{
		"exclusive":           {outer: "1"},
		"exclusive in shared": {outer: "0"},
		"shared in exclusive": {outer: "1", flags: " --shared"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFakeSidecar(t)
			s.on("GET /v1/locks/nightly", 200,
				`{"name":"nightly","state":"held","limit":1,"index":9,"holders":[{"owner":"me","token":17,"limit":`+tc.outer+`,"held_ms":8200}]}`)
			script := inner + `between -- sh -c '` + inner + `nightly` + tc.flags + ` -- echo ran'; echo nested: $?`
			p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs(script)...)...)
			s.nextStream(t).grantLock(17, longTTL, longTTL)
			s.nextStream(t).grantLock(18, longTTL, longTTL)
			d := s.nextRelease(t)
			if d.path != "/v1/locks/between" {
				t.Errorf("released %s first", d.path)
			}
			close(d.proceed)
			p.out.await(t, `nested: 2\n`)
			close(s.nextRelease(t).proceed)
			p.awaitExit()
			mustContain(t, p.log.String(), "lock nightly is held by an enclosing command (token 17)")
		})
	}
}
