//go:build e2e

package e2e_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// steadyInterval is the shortest time between two repetitions of a steadyClient's operation.
const steadyInterval = 100 * time.Millisecond

// steadyClient locks, reads and leads through the Go client and `sidelock run`. Any error or lost grant fails the test.
// Its long-lived grants have the default TTL, and its library the default retry timeout, only with -timing, because a
// restart on a busy machine can outlast them.
type steadyClient struct {
	t         *testing.T
	ctx       context.Context // canceled by stop
	stop      func()          // releases everything, and waits for that
	workers   sync.WaitGroup
	completed map[string]*atomic.Int64 // by operation
	leading   atomic.Bool
	library   *client.Client
	held      []string // the names of its long-lived locks
}

// startSteadyClient returns when the client holds its long-lived locks. env has the client variables.
func startSteadyClient(t *testing.T, env []string) *steadyClient {
	env = slices.DeleteFunc(env, func(entry string) bool { return entry == "" })
	var ttl time.Duration
	var flags []string
	var options []client.Option
	if !testenv.Timing() {
		ttl = testenv.Timeout
		flags = []string{"--ttl", ttl.String()}
		options = []client.Option{client.WithRetryTimeout(testenv.Timeout)}
	}
	library := newClientFromEnv(t, env, options...)
	ctx, cancel := context.WithCancel(context.Background())
	c := &steadyClient{t: t, ctx: ctx, completed: map[string]*atomic.Int64{}, library: library,
		held: []string{"web." + rand.Text(), "web." + rand.Text()}}
	c.stop = sync.OnceFunc(func() {
		cancel()
		c.workers.Wait()
		c.check("close", library.Close())
	})
	t.Cleanup(c.stop)
	run := func(args ...string) *exec.Cmd {
		cmd := exec.Command(testcluster.Binary(), append([]string{"run"}, args...)...)
		cmd.Env = env
		return cmd
	}

	c.holdUntilStop(run(append(flags, c.held[0], "--", "sh", "-c", "echo; exec cat")...))
	lock, err := library.Lock(ctx, c.held[1], client.LockOptions{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	c.workers.Go(func() { c.check("held lock", c.keep(lock.Context(), lock.Release)) })
	c.workers.Go(func() {
		leadership, err := library.Campaign(ctx, "web.leader", "", client.HoldOptions{TTL: ttl})
		if err == nil {
			c.leading.Store(true)
			c.check("leadership", c.keep(leadership.Context(), leadership.Release))
		} else if ctx.Err() == nil {
			c.check("campaign", err)
		}
	})
	c.repeat("lock", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		return library.With(ctx, "web.nightly", client.LockOptions{}, func(context.Context, *client.Lock) error { return nil })
	})
	c.repeat("read", func() error {
		holders, err := library.GetHolders(context.Background(), lock.Name())
		if err == nil && (len(holders) != 1 || holders[0].Token != lock.Token()) && ctx.Err() == nil {
			return fmt.Errorf("the holders are %v, want token %d", holders, lock.Token())
		}
		return err
	})
	c.repeat("run", func() error {
		if out, err := run("web.nightly", "--", "true").CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return c
}

// newClientFromEnv returns the client that a process with this environment would get.
func newClientFromEnv(t *testing.T, env []string, options ...client.Option) *client.Client {
	var server string
	for _, entry := range env {
		switch name, value, _ := strings.Cut(entry, "="); name {
		case "SIDELOCK_SERVER":
			server = value
		case "SIDELOCK_API_KEY_FILE":
			options = append(options, client.WithAPIKeyFile(value))
		case "SIDELOCK_API_CA":
			options = append(options, client.WithCAFile(value))
		}
	}
	c, err := client.New(server, options...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *steadyClient) check(operation string, err error) {
	if err != nil {
		c.t.Errorf("%s: %v", operation, err)
	}
}

// keep holds a grant until the client stops. It returns an error if the grant is lost first.
func (c *steadyClient) keep(grant context.Context, release func(context.Context) error) error {
	select {
	case <-grant.Done():
	case <-c.ctx.Done():
	}
	return errors.Join(context.Cause(grant), release(context.Background()))
}

// holdUntilStop starts `sidelock run` with a command that prints a line and then reads its input to the end.
func (c *steadyClient) holdUntilStop(run *exec.Cmd) {
	var stderr strings.Builder
	run.Stderr = &stderr
	stdin, inErr := run.StdinPipe()
	stdout, outErr := run.StdoutPipe()
	if err := errors.Join(inErr, outErr, run.Start()); err != nil {
		c.t.Fatal(err)
	}
	_, readErr := bufio.NewReader(stdout).ReadString('\n')
	c.workers.Go(func() {
		<-c.ctx.Done()
		if err := errors.Join(readErr, stdin.Close(), run.Wait()); err != nil {
			c.t.Errorf("long-lived run: %v: %s", err, &stderr)
		}
	})
}

// repeat calls do until the client stops or do fails. Only the test's goroutine may call repeat.
func (c *steadyClient) repeat(operation string, do func() error) {
	completed := new(atomic.Int64)
	c.completed[operation] = completed
	c.workers.Go(func() {
		ticker := time.NewTicker(steadyInterval)
		defer ticker.Stop()
		for ; c.ctx.Err() == nil; <-ticker.C {
			if err := do(); err != nil {
				c.check(operation, err)
				return
			}
			completed.Add(1)
		}
	})
}

// awaitSteadyClients waits until each operation of each client has run once more from start to end, and one client leads.
func awaitSteadyClients(t *testing.T, clients []*steadyClient) {
	t.Helper()
	targets := map[*atomic.Int64]int64{}
	for _, c := range clients {
		for _, completed := range c.completed {
			targets[completed] = completed.Load() + 2
		}
	}
	testcluster.Eventually(t, testenv.Timeout, "the clients to make progress", func() error {
		if t.Failed() {
			t.FailNow()
		}
		leaders := 0
		for i, c := range clients {
			if c.leading.Load() {
				leaders++
			}
			for operation, completed := range c.completed {
				if completed.Load() < targets[completed] {
					return fmt.Errorf("client %d is stuck in %s", i, operation)
				}
			}
		}
		if leaders != 1 {
			return fmt.Errorf("%d clients have become the leader", leaders)
		}
		return nil
	})
}

// awaitRenewals waits until each long-lived lock of the clients is renewed once more, which shows that a node holds it.
func awaitRenewals(t *testing.T, clients []*steadyClient) {
	t.Helper()
	previous := map[string]time.Duration{} // by lock: the time until its expiry, which rises with a renewal
	renewed := map[string]bool{}
	testcluster.Eventually(t, testenv.Timeout, "the locks to be renewed", func() (pending error) {
		for _, c := range clients {
			for _, name := range c.held {
				holders, err := c.library.GetHolders(t.Context(), name)
				if err != nil || len(holders) != 1 {
					t.Fatalf("%s has the holders %v, %v; want one", name, holders, err)
				}
				left := holders[0].ExpiresIn
				if before, ok := previous[name]; ok && left > before+time.Second { // a new Raft leader's clock can lag
					renewed[name] = true
				}
				previous[name] = left
				if !renewed[name] {
					pending = fmt.Errorf("%s expires in %v", name, left)
				}
			}
		}
		return pending
	})
}
