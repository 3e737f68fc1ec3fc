//go:build e2e

package chaos_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// A Raft leader that was paused must report the pause after it resumes. It must give the pause as the reason for the
// lost lock, and must not blame the other nodes.
func TestPause_RaftLeaderResumes_ReportsPause(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	paused := g.Leader()
	other := g.NodesExcept(paused)[0]
	held := paused.Hold("/v1/locks/nightly", "ttl", "5s", "owner", "old").WantStarted(t)
	held.Await(10*time.Second, "held")
	paused.Pause()
	other.Post("/v1/locks/nightly", "wait", "30s", "ttl", "10m", "owner", "new").Want(t, 201)
	paused.Resume()

	const reason = "its sidecar was paused for "
	if lost := held.Await(10*time.Second, "lost"); !strings.Contains(lost.Raw, reason) {
		t.Errorf("lost event = %s, want it to include the reason", lost)
	}
	if losses := paused.Get("/v1/clients").Want(t, 200); !strings.Contains(losses.String(), reason) {
		t.Errorf("the sidecar lists %s", losses)
	}
	paused.AwaitReady()
	if log := paused.Log(); !strings.Contains(log, "detected process pause") ||
		strings.Contains(log, "member is unreachable") {
		t.Errorf("the log:\n%s", log)
	}
}
