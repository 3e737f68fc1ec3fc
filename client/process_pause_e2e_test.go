//go:build e2e

package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func init() {
	helperPrograms[shortHolderRole] = func() { holderMain(os.Getenv(shortHolderRole), 4*time.Second) }
	helperPrograms[longHolderRole] = func() { holderMain(os.Getenv(longHolderRole), longTTL) }
	helperPrograms[manyLocksRole] = manyLocksMain
	helperPrograms[pendingRequestsRole] = pendingRequestsMain
}

// These environment variables select [holderMain] with a short or a long TTL. Their value is the sidecar's address.
const (
	shortHolderRole = "SIDELOCK_TEST_SHORT_HOLDER"
	longHolderRole  = "SIDELOCK_TEST_LONG_HOLDER"
)

// holderMain acquires a lock, prints "held", and then prints why the lock was lost.
func holderMain(address string, ttl time.Duration) {
	c, err := New(address)
	if err != nil {
		fmt.Println(err)
		return
	}
	// The grace period allows for a busy machine.
	h, err := c.Lock(context.Background(), "nightly", LockOptions{TTL: ttl, Grace: time.Second})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("held")
	<-h.Context().Done()
	fmt.Println(context.Cause(h.Context()))
}

// manyLocksRole is the environment variable that selects [manyLocksMain]. Its value is the sidecar's address.
const manyLocksRole = "SIDELOCK_TEST_PAUSED_WITH_MANY"

// manyLocks is the number of locks that [manyLocksMain] holds.
const manyLocks = 1_000

// manyLocksMain acquires its locks and then periodically prints how many it has lost.
func manyLocksMain() {
	c, err := New(os.Getenv(manyLocksRole))
	if err != nil {
		fmt.Println(err)
		return
	}
	var held []*Lock
	for i := range manyLocks {
		l, err := c.Lock(context.Background(), fmt.Sprint("order-", i), LockOptions{TTL: 4 * time.Second})
		if err != nil {
			fmt.Println(err)
			return
		}
		held = append(held, l)
	}
	for range time.Tick(250 * time.Millisecond) {
		lost := 0
		for _, l := range held {
			select {
			case <-l.Context().Done():
				lost++
			default:
			}
		}
		fmt.Println(lost)
	}
}

// The sidecar keeps renewing the locks while the process is paused.
func TestLock_ProcessPausedWithManyLocks_AllStayHeld(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	retryOnSlowMachine(t, func() error {
		holder, lines := startRole(t, manyLocksRole, "http://"+n.API)
		defer func() { _ = holder.Kill() }()
		if !lines.Scan() || lines.Text() != "0" {
			return fmt.Errorf("holder printed %q, want 0", lines.Text())
		}
		pauseBeyondTTL(t, holder)
		for range 8 { // two seconds, enough for the client to give up
			lines.Scan()
		}
		if lines.Text() != "0" {
			return fmt.Errorf("%s of %d locks are lost", lines.Text(), manyLocks)
		}
		return nil
	})
}

// pendingRequestsRole is the environment variable that selects [pendingRequestsMain]. Its value is the sidecar's
// address.
const pendingRequestsRole = "SIDELOCK_TEST_PAUSED_WITH_REQUESTS"

// pendingRequestsMain concurrently makes a long poll and releases a lock, and prints the result of each. The timeouts
// of both are shorter than the pause of [pauseBeyondTTL].
func pendingRequestsMain() {
	ctx := context.Background()
	c, err := New(os.Getenv(pendingRequestsRole), WithRetryTimeout(time.Second))
	if err != nil {
		fmt.Println(err)
		return
	}
	l, err := c.Lock(ctx, "nightly", LockOptions{TTL: time.Minute})
	if err != nil {
		fmt.Println(err)
		return
	}
	go func() {
		r := newRequest("observe", http.MethodGet, KindElection, "mailer")
		r.wait, r.timeout = time.Second, 4*time.Second
		fmt.Println(c.doWithRetries(ctx, &r, new(any), c.retryTimeout))
	}()
	fmt.Println(l.Release(ctx))
	select {}
}

// The timers of the requests expire during the pause. When the process continues, they race with the responses. A proxy
// delays the responses slightly so that the timers always run first.
func TestRequest_ProcessPausedBeyondTimeout_ReturnsResponse(t *testing.T) {
	t.Parallel()
	retryOnSlowMachine(t, func() error { return pauseDuringRequests(t) })
}

// pauseDuringRequests runs [pendingRequestsMain], pauses it, and returns an error if one of its requests fails.
func pauseDuringRequests(t *testing.T) error {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: testcluster.Start(t, 1).Nodes[0].API})
	arrived, resumed := make(chan struct{}, 100), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/pipeline": // force unary mode, in which the release is a request of its own
			w.Header().Set("Connection", "close")
			w.WriteHeader(http.StatusNotFound)
			return
		case r.Method == http.MethodGet, r.Method == http.MethodDelete:
			arrived <- struct{}{}
			select {
			case <-resumed:
			case <-r.Context().Done():
				return
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	process, lines := startRole(t, pendingRequestsRole, server.URL)
	for range 2 {
		select {
		case <-arrived:
		case <-time.After(testenv.Timeout):
			t.Fatal("timed out waiting for the requests")
		}
	}
	pauseBeyondTTL(t, process)
	time.AfterFunc(300*time.Millisecond, func() { close(resumed) })
	for range 2 {
		if !lines.Scan() || lines.Text() != "<nil>" {
			return fmt.Errorf("a request returned %q, want no error", lines.Text())
		}
	}
	return nil
}

// startHolder starts [holderMain] in a subprocess and waits until it holds its lock. It returns the process and the
// rest of its output.
func startHolder(t *testing.T, role string, n *testcluster.Node) (*os.Process, *bufio.Scanner) {
	t.Helper()
	holder, lines := startRole(t, role, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("holder printed %q, want held", lines.Text())
	}
	return holder, lines
}

func startRole(t *testing.T, role, url string) (*os.Process, *bufio.Scanner) {
	holder := exec.Command(os.Args[0])
	holder.Env = append(os.Environ(), role+"="+url, "GOMAXPROCS=1") // as on a busy machine
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = holder.Process.Kill(); _ = holder.Wait() })
	return holder.Process, bufio.NewScanner(out)
}

// pauseBeyondTTL stops a process for longer than the TTL of its locks, which is 4 s.
func pauseBeyondTTL(t *testing.T, p *os.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	awaitStopped(t, p.Pid)
	<-time.After(6 * time.Second)
	if err := p.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// awaitStopped waits until the process is stopped or has exited. It returns immediately if /proc is unavailable.
func awaitStopped(t *testing.T, pid int) {
	t.Helper()
	testenv.Eventually(t, "the process to stop", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		_, state, _ := strings.Cut(string(stat), ") ")
		return errors.Is(err, os.ErrNotExist) || strings.HasPrefix(state, "T") || strings.HasPrefix(state, "Z")
	})
}
