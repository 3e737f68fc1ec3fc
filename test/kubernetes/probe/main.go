// Probe is an application for tests on a cluster:
//
//	probe observe DIR           holds a lock of its own, takes another one twice a second, and notes losses and outages
//	probe compete DIR           takes the lock that all pods want, for 1 s and for 40 s in turn
//	probe lead DIR              works while it leads an election
//	probe check DIR             checks that one held the lock at a time
//	probe times DIR FROM TO     prints for how long nobody led, and for how long two did (Unix times in seconds)
//
// DIR has a file for each pod. Those of compete and lead have a record for each 5 ms of work.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sidelock/sidelock/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "probe:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	c, err := client.New("", client.WithOwner(host))
	if err != nil {
		return err
	}
	switch command := strings.Join(args[:min(1, len(args))], ""); {
	case command == "observe" && len(args) == 2:
		return observe(ctx, c, host, args[1])
	case command == "compete" && len(args) == 2:
		return compete(ctx, c, filepath.Join(args[1], host))
	case command == "lead" && len(args) == 2:
		return lead(ctx, c, filepath.Join(args[1], host))
	case command == "check" && len(args) == 2:
		return check(args[1])
	case command == "times" && len(args) == 4:
		return times(args[1], args[2], args[3])
	}
	return fmt.Errorf("unknown arguments: %q", args)
}
