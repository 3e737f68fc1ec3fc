package server

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/config"
)

// exitFatal is the exit status after a fatal error. It matches that of any other failed command.
const exitFatal = 1

// fatalError is the cause of a shutdown after an error.
type fatalError struct{ error }

// stopFatally begins an orderly shutdown after a fatal error. The process exits after fatalGrace at
// the latest, because the shutdown may hang on a failed disk.
func stopFatally(log *slog.Logger, stop context.CancelCauseFunc, err error) {
	log.Error("this node must stop", "err", err)
	stop(fatalError{err})
	time.AfterFunc(fatalGrace, func() { os.Exit(exitFatal) })
}

// fatalCause returns the error that ended ctx; nil if ctx still runs or ended in order.
func fatalCause(ctx context.Context) error {
	if fatal, ok := errors.AsType[fatalError](context.Cause(ctx)); ok {
		return fatal.error
	}
	return nil
}

// drain refuses new acquires, and serves clients until they hold nothing through this sidecar, for
// at most timeout. It gives up earlier if most voters have gone, as when all sidecars are stopped: clients
// can then neither renew nor release. It releases nothing: a lock that is still held expires after its TTL.
func drain(node *raftnode.Node, timeout time.Duration, log *slog.Logger) {
	node.Drain()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	notice := time.AfterFunc(drainNotice, func() {
		log.Info("waiting for clients to release what they hold here; a second signal (Ctrl-C) stops at once", "at_most",
			timeout)
	})
	defer notice.Stop()
	go func() {
		defer cancel()
		for majoritySilence(node.Status().Members) < majorityWithin {
			select {
			case <-ctx.Done():
				return
			case <-time.After(drainNotice):
			}
		}
		log.Info("most voters are gone, so clients can release nothing here")
	}()
	if left := node.AwaitIdle(ctx); left > 0 {
		log.Info("clients still hold locks or wait for them; what is held lives out its TTL", "places", left)
	}
}

// majoritySilence returns how long ago a majority of the voters could last be reached. Voters that were
// stopped in order do not count: probably the whole group stops.
func majoritySilence(members []raftnode.Member) time.Duration {
	silences := []time.Duration{}
	for _, m := range members {
		switch {
		case m.Role != raftnode.Voter:
		case !m.Healthy && (m.Ended || m.LastContact < 0):
			silences = append(silences, math.MaxInt64)
		default:
			silences = append(silences, m.LastContact)
		}
	}
	if len(silences) == 0 {
		return 0
	}
	slices.Sort(silences)
	return silences[len(silences)/2]
}

// drainTimeout returns how long to drain. A group of one does not drain by default. No other
// sidecar can serve its clients meanwhile, and their locks outlive a restart.
func drainTimeout(members int, cfg config.Serve) time.Duration {
	if members == 1 && !cfg.DrainAlone {
		return 0
	}
	return cfg.DrainTimeout
}

// leave removes an ephemeral node from the group, so that the others do not wait for it to return.
func leave(node *raftnode.Node, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	log.Info("leaving the group", "at_most", leaveTimeout)
	if err := node.Leave(ctx); err != nil {
		log.Warn("could not leave the group in order", "err", err)
	}
}

// shutDown ends waiting acquires, lets requests under way finish, hands over Raft leadership, and
// closes the node.
func shutDown(node *raftnode.Node, servers []*http.Server) error {
	node.EndWaits()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for _, s := range servers {
		if s.Shutdown(ctx) != nil {
			s.Close() // requests that are still open see the connection close
		}
	}
	ctx, cancel = context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return node.Close(ctx)
}
