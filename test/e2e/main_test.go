//go:build e2e

package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var (
	chaosDuration = flag.Duration("chaos", 20*time.Second, "how long the random run takes")
	long          = flag.Bool("long", false, "use larger clusters and more membership changes")
)

func TestMain(m *testing.M) {
	if sidecar := os.Getenv(holderEnvVar); sidecar != "" {
		if err := holderMain(sidecar); err != nil {
			log.Fatal(err)
		}
		return
	}
	testenv.SetDefaultParallelism(1000) // see parallel
	// This process runs all clients and the proxies between the nodes, and competes with dozens of nodes for the CPUs.
	// More threads give it a larger share, and fewer garbage collections pause it less often.
	runtime.GOMAXPROCS(max(8, runtime.NumCPU()))
	debug.SetGCPercent(400)
	os.Exit(testcluster.Main(m))
}

// slots limits how many tests that call parallel run at the same time.
var slots = make(chan struct{}, 8)

// parallel is like t.Parallel, but then waits for one of the slots. Most tests call it. Two kinds call t.Parallel
// instead: tests that take long or mostly wait, so that they start first, and tests whose subtests call parallel.
func parallel(t *testing.T) {
	t.Parallel()
	slots <- struct{}{}
	t.Cleanup(func() { <-slots })
}

// blockForks prevents other tests from starting processes until the returned function is called. A forked child
// briefly holds all of this process's open files, including the lock on a data directory.
func blockForks() func() {
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}

// writeScript writes an executable file. It blocks forks, because a file cannot be executed while any process has it
// open for writing.
func writeScript(t *testing.T, path, script string) {
	t.Helper()
	defer blockForks()()
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
}

// testLeaseID returns a client-chosen lease ID, for tests that retry requests.
func testLeaseID(n int) string { return fmt.Sprintf("own-lease-of-a-test-%05d", n) }

// awaitQueue waits until the queue of a lock, as n sees it, has these owners in this order.
func awaitQueue(t *testing.T, n *testcluster.Node, lock string, owners ...string) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "the queue of "+lock, func() error {
		a := n.Get("/v1/locks/" + lock + "?page_size=1000")
		var have []string
		for _, w := range a.Body.Queue {
			have = append(have, w.Owner)
		}
		if fmt.Sprint(have) != fmt.Sprint(owners) {
			return fmt.Errorf("%v, want %v in the queue: %s", have, owners, a)
		}
		return nil
	})
}

// wantHolder checks the holder of a lock by reading it from n with the default consistency.
func wantHolder(t testing.TB, n *testcluster.Node, lock, owner string, token uint64) {
	t.Helper()
	a := n.Get("/v1/locks/"+lock).Want(t, 200)
	if len(a.Body.Holders) != 1 || a.Body.Holders[0].Owner != owner || a.Body.Holders[0].Token != token {
		t.Fatalf("want it held by %s with token %d: %s", owner, token, a)
	}
}

// awaitLocalHolder waits until n's own replica shows that a lock is held.
func awaitLocalHolder(t *testing.T, n *testcluster.Node, lock string) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, n.Name+" to apply the grant of "+lock, func() error {
		if a := n.Get("/v1/locks/"+lock, "consistency", "local"); len(a.Body.Holders) != 1 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}

// wantIncreasing checks that the tokens are strictly increasing.
func wantIncreasing(t *testing.T, tokens ...uint64) {
	t.Helper()
	for i := 1; i < len(tokens); i++ {
		if tokens[i] <= tokens[i-1] {
			t.Fatalf("tokens do not rise: %v", tokens)
		}
	}
}

// holderEnvVar names the environment variable that makes the test binary run holderMain. Its value is the sidecar's
// address.
const holderEnvVar = "SIDELOCK_TEST_HOLDER"

// holderMain holds a lock through the Go client until it is lost.
func holderMain(sidecar string) error {
	c, err := client.New(sidecar)
	if err != nil {
		return err
	}
	lock, err := c.Lock(context.Background(), "job", client.LockOptions{})
	if err != nil {
		return err
	}
	fmt.Println(`{"event":"held"}`)
	<-lock.Context().Done()
	fmt.Println(`{"event":"lost"}`)
	return nil
}
