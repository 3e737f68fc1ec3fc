package cli

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/internal/version"
	"github.com/sidelock/sidelock/raftnode"
)

// recoverCommand implements `sidelock recover`, the last resort for a cluster that has permanently lost its quorum.
type recoverCommand struct {
	DataDir             string `flag:"data-dir" env:"" placeholder:"DIR" help:"Data directory of the sidecar, which must be stopped. Default: as for serve."`
	Show                bool   `flag:"show" help:"Only show what the directory contains."`
	Yes                 bool   `flag:"yes" help:"Do not ask for confirmation."`
	OtherClusterStopped bool   `flag:"other-cluster-stopped" help:"Recover even though another cluster replaced this one. All of its nodes must be stopped."`
}

// errShowOnly aborts the recovery once `sidelock recover --show` has described the directory.
var errShowOnly = errors.New("shown")

// Run describes the data directory, asks for confirmation, and performs the recovery.
func (v *recoverCommand) Run(ctx context.Context, c *invocation) error {
	if v.Show && v.Yes {
		return c.flagError("yes", "contradicts --show, which changes nothing")
	}
	dir, err := c.dataDir(v.DataDir)
	if err != nil {
		return err
	}
	if v.Yes {
		signal.Ignore(syscall.SIGPIPE) // a reader such as head may exit before the recovery is done
	}
	result, err := c.app.Recover(dir, version.Get().Version, func(s raftnode.RecoverySource) error {
		c.printRecoverySource(s)
		switch {
		case v.Show && s.Err != nil:
			c.out.line("\n`sidelock recover` would reject this directory: %v", s.Err)
			return errShowOnly
		case v.Show:
			return errShowOnly
		case s.Err != nil:
			return s.Err
		case s.OtherCluster != "" && !v.OtherClusterStopped:
			return fmt.Errorf("nothing was done: cluster %s has replaced this one, and both would grant "+
				"the same locks. To join that cluster, move %s away and start the sidecar again. To continue with this "+
				"directory instead, stop all nodes of that cluster and add --other-cluster-stopped", s.OtherCluster, s.Dir)
		}
		c.out.line(recoveryWarning, s.ClusterID)
		if v.Yes {
			return nil
		}
		return c.confirm(ctx, "\nType the cluster ID or yes to continue; anything else aborts: ", "yes", s.ClusterID)
	})
	switch {
	case errors.Is(err, errShowOnly):
		return nil
	case err != nil:
		return err
	}
	c.out.line("\nRecovered: this directory is now single-node cluster %s, which replaces %s. Every fencing token "+
		"from now on is above %d.\nNext: start its sidecar as before. Then move the data directories of the other members "+
		"away, and start those with --cluster-state existing: they join as new members.",
		result.ClusterID, result.Replaced, result.Token)
	if v.Yes {
		c.out.err = nil // the recovery succeeded even if its output was not read
	}
	return nil
}

func (c *invocation) printRecoverySource(s raftnode.RecoverySource) {
	written := "write time unknown"
	if !s.Written.IsZero() {
		now := time.Now()
		written = fmt.Sprintf("written %s (%s)", c.formatTime(s.Written, now), formatAgo(now.Sub(s.Written)))
	}
	line := func(name, text string) { c.out.line("%-15s %s", name, text) }
	line("data directory", s.Dir)
	line("node", s.ID)
	line("cluster", s.ClusterID)
	if len(s.Replaced) > 0 {
		line("", "which has replaced "+strings.Join(s.Replaced, ", "))
	}
	line("last entry", fmt.Sprintf("term %d, index %d, %s", s.Term, s.Index, written))
	line("holds", fmt.Sprintf("%s, %s, %s, %s; last fencing token %d\n", plural(s.Counts.Leases, "lease"),
		plural(s.Counts.LocksHeld, "held lock"), plural(s.Counts.ElectionsWithLeader, "led election"),
		plural(s.Counts.Waiters, "waiter"), s.Token))
	members := [][]string{{"MEMBER", "ROLE", "ADDRESS", "ID"}}
	for _, m := range s.Members {
		if m.ID == s.ID {
			m.Name, m.Address = "this one", ""
		}
		members = append(members, []string{m.Name, string(m.Role), m.Address, m.ID})
	}
	c.out.table(members)
	if s.Unfinished {
		c.out.line("\nAn earlier recovery of this directory was interrupted; it will be resumed.")
	}
}

// recoveryWarning is shown before a recovery. It is a format string that takes the cluster ID.
const recoveryWarning = `
Recover only the most up-to-date surviving node: the one whose last entry has the highest term, and
then the highest index. Run "sidelock recover --show" on the other machines to compare.

WARNING: This turns the directory into a new cluster that replaces %s. It cannot be undone.
  - Committed writes that never reached this node are lost, so a lock that is still held may be granted
    again. Only fencing tokens, which keep increasing, protect the resource that it guards.
  - All other members must be stopped and never restarted with their old data: they could grant
    the same locks. Move their data directories away, and start them with --cluster-state existing:
    they rejoin as new members.`
