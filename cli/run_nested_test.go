//go:build unix

package cli

import (
	"os"
	"testing"
)

// startNested runs `sidelock run ARGS -- echo ran` under `sidelock run nightly`, which holds token 17, with another lock in
// between.
func startNested(t *testing.T, s *fakeSidecar, args string) *testProcess {
	t.Helper()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	run := asProgramVar + "=yes " + executable + " run "
	script := run + `between -- sh -c '` + run + args + ` -- echo ran; echo nested: $?'`
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs(script)...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	s.nextStream(t).grantLock(18, longTTL, longTTL)
	return p
}

func TestRun_NestedUnderSameLock_NeverQueues(t *testing.T) {
	t.Parallel()
	const (
		enclosing = `{"name":"nightly","state":"held","holders":[{"owner":"me","token":17,"limit":0}]}`
		other     = `{"name":"nightly","state":"held","holders":[{"owner":"other","token":30,"limit":1}]}`
		truncated = `{"name":"nightly","state":"held","holder_count":2,"holders":[{"owner":"other","token":3,"limit":0}]}`
	)
	for name, tc := range map[string]struct {
		args, state         string
		available, wantWait bool
	}{
		"exclusive":              {args: "nightly", state: enclosing},
		"shared":                 {args: "nightly --shared", state: enclosing, available: true},
		"shared behind a writer": {args: "nightly --shared", state: enclosing},
		"full semaphore":         {args: "nightly --limit 2", state: enclosing},
		"multi-lock":             {args: "another nightly", state: enclosing},
		"holders truncated":      {args: "nightly --shared", state: truncated},
		"holders unknown":        {args: "nightly", state: "invalid"},
		"enclosing grant ended":  {args: "nightly", state: other, wantWait: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFakeSidecar(t)
			s.on("GET /v1/locks/nightly", 200, tc.state)
			p := startNested(t, s, tc.args)
			inner := s.nextStream(t)
			if wait := inner.form.Get("wait"); wait != "0s" {
				t.Fatalf("wait = %q, want 0s", wait)
			}
			if !tc.available {
				inner.send(`{"status":423,"code":"lock_held","title":"Lock is held"}`)
			}
			if tc.wantWait {
				if inner = s.nextStream(t); inner.form.Has("wait") {
					t.Errorf("the second request has a limit on its wait: %v", inner.form)
				}
			}
			if tc.available || tc.wantWait {
				inner.grantLock(31, longTTL, longTTL)
				close(s.nextRelease(t).proceed)
				p.out.await(t, `ran\nnested: 0\n`)
			} else {
				p.out.await(t, `nested: 75\n`)
				p.log.await(t, `lock nightly (is|may still be) held by an enclosing command \(token 17\)`)
			}
			close(s.nextRelease(t).proceed)
			close(s.nextRelease(t).proceed)
			p.awaitExit()
		})
	}
}

func TestRun_NestedBoundedWaitForSemaphore_Queues(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startNested(t, s, "nightly --limit 2 --wait 1h")
	inner := s.nextStream(t)
	if inner.form.Get("wait") == "0s" {
		t.Error("the request does not wait")
	}
	inner.grantLock(31, longTTL, longTTL)
	for range 3 {
		close(s.nextRelease(t).proceed)
	}
	p.awaitExit()
}
