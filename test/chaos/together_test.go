//go:build e2e

package chaos_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/chaos"
)

// TestLockAll_MinuteOverThroughPipe_WaitsOn waits for longer than the minute after which a sidecar ends the wait for
// several locks. The client must ask again, also through the connection that its locks share.
func TestLockAll_MinuteOverThroughPipe_WaitsOn(t *testing.T) {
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
		l, err := c.LockAll(ctx, names, client.HoldOptions{})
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
