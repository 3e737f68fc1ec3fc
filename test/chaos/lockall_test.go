//go:build e2e

package chaos_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/chaos"
)

// TestLockAll_PipelinedWaitTimesOut_KeepsWaiting waits longer than the sidecar's one-minute limit on waiting for
// multiple locks. The client must retry, even when it uses the pipeline that its locks share.
func TestLockAll_PipelinedWaitTimesOut_KeepsWaiting(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	c, err := client.New("http://" + n.API)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 80*time.Second)
	defer cancel()
	lock := func(names ...string) *client.Lock {
		l, err := c.LockAll(ctx, names, client.LeaseOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	first, second := lock("a"), lock("second") // the second one opens the shared connection
	time.AfterFunc(65*time.Second, func() { _ = first.Release(ctx) })
	if err := lock("a", "b").Release(ctx); err != nil {
		t.Error(err)
	}
	if err := second.Release(ctx); err != nil {
		t.Error(err)
	}
}
