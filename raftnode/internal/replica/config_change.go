package replica

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// ConfigChange is a single-server change to the Raft configuration.
type ConfigChange struct {
	Kind string // promoted, demoted, added or removed
	ID   raft.ServerID
}

// ApplyTo returns the servers that result from the change. It does not modify before.
func (c ConfigChange) ApplyTo(before []raft.Server) []raft.Server {
	after := slices.DeleteFunc(slices.Clone(before), func(s raft.Server) bool { return s.ID == c.ID })
	switch c.Kind {
	case "promoted":
		return append(after, raft.Server{ID: c.ID, Suffrage: raft.Voter})
	case "demoted", "added":
		return append(after, raft.Server{ID: c.ID, Suffrage: raft.Nonvoter})
	}
	return after
}

// configChangeStartTimeout limits how long raft may take to start a configuration change. If it expires, the change
// is not made.
const configChangeStartTimeout = 50 * time.Millisecond

// ChangeConfig applies c to the Raft configuration and waits until the change is committed. index is the log index of
// the configuration that the change is based on. If that configuration is no longer the latest, ChangeConfig changes
// nothing and returns an error.
func (l *LeaderTerm) ChangeConfig(ctx context.Context, c ConfigChange, index uint64) error {
	address := raft.ServerAddress(c.ID)
	var future raft.IndexFuture
	switch c.Kind {
	case "promoted":
		future = l.raft.AddVoter(c.ID, address, index, configChangeStartTimeout)
	case "demoted":
		future = l.raft.DemoteVoter(c.ID, index, configChangeStartTimeout)
	case "added":
		future = l.raft.AddNonvoter(c.ID, address, index, configChangeStartTimeout)
	default:
		future = l.raft.RemoveServer(c.ID, index, configChangeStartTimeout)
	}
	err := awaitFuture(ctx, failOnShutdown(future, l.raftShutdownCh))
	if err == nil {
		l.entryApplied.Notify()
	}
	return err
}

// AwaitLogSync waits for the sync that is running in the background, if there is one. Raft accepts a configuration
// change during such a sync, but writes it only afterward. AwaitLogSync reports whether the wait was longer than a
// change may take to start. It fails if ctx is done or the disk has failed.
func (l *LeaderTerm) AwaitLogSync(ctx context.Context) (stalled bool, err error) {
	start := time.Now()
	err = awaitFuture(ctx, futureFunc(func() error { return l.Instance.log.AwaitDurable(math.MaxUint64) }))
	return time.Since(start) > configChangeStartTimeout, err
}

// VerifyQuorum reports whether a quorum of the voters in servers is reachable. A voter counts if it acknowledges,
// within timeout, a request that was sent after VerifyQuorum was called. servers may be a proposed configuration
// rather than the current one.
func (l *LeaderTerm) VerifyQuorum(servers []raft.Server, timeout time.Duration) bool {
	return l.replicationVerifier.awaitQuorum(func() []raft.Server { return servers }, timeout) == nil
}
