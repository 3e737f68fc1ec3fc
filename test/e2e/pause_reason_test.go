//go:build e2e

package e2e_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A Raft leader that was paused must report the pause after it resumes. It must give the pause as the reason for the
// lost lock, and must not blame the other nodes.
func TestPause_RaftLeaderResumes_ReportsPause(t *testing.T) {
	parallel(t)
	runAttempts(t, func(t *testing.T, try *attempt) {
		g := testcluster.Start(t, 3)
		paused := g.Leader()
		other := g.NodesExcept(paused)[0]
		ttl := try.scale(5 * time.Second)
		held := paused.Hold("/v1/locks/nightly", "ttl", ttl.String(), "owner", "old").WantStarted(try)
		wantFrame(try, held, "held")
		paused.Pause()
		other.Hold("/v1/locks/nightly", "ttl", "10m", "owner", "new").WantStarted(t).Await(ttl+testenv.Timeout, "held")
		paused.Resume()

		const reason = "its sidecar was paused for "
		if lost := held.Await(testenv.Timeout, "lost"); !strings.Contains(lost.Raw, reason) {
			try.Fatalf("lost event = %s, want it to include the reason", lost)
		}
		if losses := paused.Get("/v1/clients").Want(t, 200); !strings.Contains(losses.String(), reason) {
			t.Errorf("the sidecar lists %s", losses)
		}
		paused.AwaitReady()
		awaitLog(t, paused, "detected process pause")
		if log := paused.Log(); strings.Contains(log, "member is unreachable") { // true if another node has stalled
			try.Fatalf("the log:\n%s", log)
		}
	})
}
