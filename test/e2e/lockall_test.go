//go:build e2e

package e2e_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestLockAll_PipelinedWaitTimesOut_KeepsWaiting waits longer than the sidecar's one-minute limit on waiting for
// multiple locks. The client must retry, even when it uses the pipeline that its locks share.
func TestLockAll_PipelinedWaitTimesOut_KeepsWaiting(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	c, err := client.New("http://" + n.API)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const holdFor = 65 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), holdFor+testenv.Timeout)
	defer cancel()
	lock := func(names ...string) *client.Lock {
		l, err := c.LockAll(ctx, names, client.HoldOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	first, second := lock("a"), lock("second") // the second one opens the shared connection
	time.AfterFunc(holdFor, func() { _ = first.Release(ctx) })
	if err := lock("a", "b").Release(ctx); err != nil {
		t.Error(err)
	}
	if err := second.Release(ctx); err != nil {
		t.Error(err)
	}
}
