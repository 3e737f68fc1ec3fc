//go:build unix

package cli

import (
	"strings"
	"testing"
)

func TestRun_SecondNameIsProgram_ShowsBothMeanings(t *testing.T) {
	for _, c := range []struct{ args, asCommand, asLock string }{
		{"run cleanup env web -- rm a;b", "run cleanup -- env web -- rm 'a;b'", "run cleanup web env -- rm 'a;b'"},
		{"run sh env web -- true", "run sh -- env web -- true", "run sh web env -- true"},
		{"run ./job.lock env -- true", "run ./job.lock -- env -- true", "run env ./job.lock -- true"},
		{"run job /bin/sh -- true", "run job -- /bin/sh -- true", "run /bin/sh job -- true"},
		{"run --owner env --no-wait job --ttl=5s env --verbose web -- true",
			"run --owner env --no-wait job --ttl=5s -- env --verbose web -- true",
			"run --owner env --no-wait job --ttl=5s web --verbose env -- true"},
		{"--ttl=5s run job --round r1 env -- true", "--ttl=5s run job --round r1 -- env -- true", "--ttl=5s run env --round r1 job -- true"},
		{"run -- -job env web -- true", "run -- -job -- env web -- true", "run -- -job web env -- true"},
	} {
		s := newFakeSidecar(t)
		mustContain(t, invokeOn(t, s, ExitUsage, strings.Fields(c.args)...).stderr,
			"to run it, use: sidelock "+c.asCommand+"\n", "if it is a lock, use: sidelock "+c.asLock+"\n")
		if len(s.streams) > 0 {
			t.Errorf("%s: a lock was requested", c.args)
		}
	}
}

func TestRun_ProgramNamesInAcceptedOrder_AreLocks(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"env job", "job web env", "env sh", "./a.lock ./b.lock"} {
		s := newFakeSidecar(t)
		startSidelock(t, s, strings.Fields("run "+names+" -- true")...)
		if got := strings.Join(s.nextStream(t).form["names"], " "); got != names {
			t.Errorf("asked for %q, want %q", got, names)
		}
	}
}
