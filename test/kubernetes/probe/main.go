// Probe is a sample application for tests on Kubernetes. Usage:
//
//	probe observe DIR           holds one lock, acquires another twice a second, and logs losses and outages
//	probe compete DIR           contends for a lock shared by all pods, holding it for 1 s and 40 s alternately
//	probe lead DIR              works while it is the leader of an election
//	probe check DIR             verifies that the lock had one holder at a time
//	probe times DIR FROM TO     prints the time with no leader and with two leaders (Unix times in seconds)
//
// DIR contains one file per pod. The compete and lead commands write a record for every 5 ms of work.
//
// To use central nodes instead of a sidecar, set SIDELOCK_SERVER, SIDELOCK_API_CA and SIDELOCK_API_KEY_FILE.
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
		return logLossesAndOutages(ctx, c, host, args[1])
	case command == "compete" && len(args) == 2:
		return contendForLock(ctx, c, filepath.Join(args[1], host))
	case command == "lead" && len(args) == 2:
		return workAsLeader(ctx, c, filepath.Join(args[1], host))
	case command == "check" && len(args) == 2:
		return checkExclusive(args[1])
	case command == "times" && len(args) == 4:
		return printIdleAndOverlapTime(args[1], args[2], args[3])
	}
	return fmt.Errorf("unknown arguments: %q", args)
}
