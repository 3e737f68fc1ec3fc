package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
	sidelock "github.com/sidelock/sidelock/client"
)

// holder is a process that keeps locks with an official client library. It has one client for each node.
type holder struct {
	cpuTime func() time.Duration
	check   func() error // waits until all locks have been acquired, and fails if one has been lost
	stop    func()
}

// measureKeep reports the CPU time per second that the nodes and the client need to keep o.leases locks. It fails
// unless both the client and the cluster confirm afterward that all locks are held.
func measureKeep(ctx context.Context, cl *cluster, o options, callers int) (result, error) {
	start := startHolder
	if o.language == "go" {
		start = startGoHolder
	}
	h, err := start(ctx, cl, o, callers)
	if err != nil {
		return result{}, err
	}
	defer h.stop()
	if err := h.check(); err != nil {
		return result{}, err
	}
	r := result{Work: o.workloadName, Nodes: o.nodes, Clients: callers}
	r.NodeCPU, r.DriverCPU = measureKeepCPU(ctx, cl.cpuTime, h.cpuTime)
	if r.Count, err = cl.countHeldLocks(); err == nil && r.Count != o.leases {
		err = fmt.Errorf("the cluster has %d of %d locks", r.Count, o.leases)
	}
	return r, errors.Join(err, h.check(), ctx.Err())
}

// startGoHolder acquires the locks in this process.
func startGoHolder(ctx context.Context, cl *cluster, o options, callers int) (holder, error) {
	var clients []*sidelock.Client
	for _, addr := range cl.apiAddrs {
		c, err := sidelock.New("http://" + addr)
		if err != nil {
			return holder{}, err
		}
		clients = append(clients, c)
	}
	locks := make([]*sidelock.Lock, o.leases)
	errs := make([]error, callers)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := caller; i < len(locks) && errs[caller] == nil; i += callers {
				locks[i], errs[caller] = clients[i%len(clients)].Lock(ctx, fmt.Sprintf("held-%d", i), sidelock.LockOptions{})
			}
		})
	}
	wg.Wait()
	check := func() error {
		for _, l := range locks {
			if l.Context().Err() != nil {
				return fmt.Errorf("%v: %w", l, context.Cause(l.Context()))
			}
		}
		return nil
	}
	stop := func() {
		for _, l := range locks {
			wg.Go(func() { _ = l.Release(ctx) })
		}
		wg.Wait()
		for _, c := range clients {
			c.Close()
		}
	}
	return holder{ownCPU, check, stop}, cmp.Or(errs...)
}

// startHolder runs a program of the holders directory. Its arguments are the number of locks, the number of callers
// that acquire them, and the addresses of the nodes. For each empty line of input, it prints the number of locks, or
// exits if it has lost one.
func startHolder(ctx context.Context, cl *cluster, o options, callers int) (holder, error) {
	args, err := prepareHolderCommand(ctx, o.language, cl.dir)
	if err != nil {
		return holder{}, err
	}
	args = slices.Concat(args, []string{strconv.Itoa(o.leases), strconv.Itoa(callers)}, cl.apiAddrs)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return holder{}, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return holder{}, err
	}
	var cpuErr error
	cpuTime := func() time.Duration {
		total, err := processCPUWithExitedThreads(cmd.Process.Pid)
		cpuErr = cmp.Or(cpuErr, err)
		return total
	}
	check := func() error {
		fmt.Fprintln(in) // if this fails, so does the read
		if _, err := fmt.Fscanf(out, strconv.Itoa(o.leases)+"\n"); err != nil {
			return fmt.Errorf("the %s client did not confirm its %d locks: %w", o.language, o.leases, err)
		}
		return cpuErr
	}
	stop := func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the signal
	}
	return holder{cpuTime, check, stop}, cmd.Start()
}

// prepareHolderCommand returns the command line of a holder, and compiles it into dir if necessary. The paths are
// relative to the root of the repository.
func prepareHolderCommand(ctx context.Context, language, dir string) ([]string, error) {
	switch language {
	case "python":
		return []string{"env", "PYTHONPATH=sdk/python/src", "python3", "-B", "bench/holders/hold.py"}, nil
	case "javascript":
		return []string{"node", "bench/holders/hold.mjs"}, nil
	case "java":
		javac := exec.CommandContext(ctx, "javac", "-d", dir, "-sourcepath", "sdk/java/src/main/java", "bench/holders/Holder.java")
		if out, err := javac.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("javac: %w: %s", err, out)
		}
		return []string{"java", "-cp", dir, "Holder"}, nil
	}
	return nil, fmt.Errorf("invalid -language %q: must be go, python, java or javascript", language)
}

// processCPUWithExitedThreads is like processCPU for a runtime whose threads come and go. Its resolution is 10 ms.
func processCPUWithExitedThreads(pid int) (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	user, userErr := strconv.Atoi(fields[11]) // utime and stime in proc_pid_stat(5)
	system, systemErr := strconv.Atoi(fields[12])
	return time.Duration(user+system) * 10 * time.Millisecond, errors.Join(userErr, systemErr)
}

func (cl *cluster) countHeldLocks() (held int, err error) {
	for query := ""; ; {
		var page api.LockList
		if err := getJSON(cl.apiAddrs[0], "/v1/locks"+query, &page); err != nil {
			return 0, err
		}
		for _, l := range page.Locks {
			if l.State == "held" {
				held++
			}
		}
		if page.Next == nil {
			return held, nil
		}
		query = "?after=" + url.QueryEscape(*page.Next)
	}
}
