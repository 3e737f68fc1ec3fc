package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/sidelock/sidelock/api"
)

// statusCommand implements `sidelock status`.
type statusCommand struct {
	clientFlags
	outputFlag
	Ready bool `flag:"ready" help:"Only check whether this sidecar is ready. Intended for health checks."`
}

// Run prints the sidecar's view of the cluster. The exit code indicates whether this sidecar can grant locks and
// whether the cluster can tolerate a failure.
func (s *statusCommand) Run(ctx context.Context, c *invocation) error {
	cl, err := s.admin(c)
	if err != nil {
		return err
	}
	if s.Ready {
		if err := c.checkResponsive(ctx, cl); err != nil {
			return err
		}
		if _, err := cl.GetJSON(ctx, "/readyz", nil); err != nil {
			return err
		}
		c.out.line("ready")
		return nil
	}
	cluster, err := c.getStableCluster(ctx, cl, isStable)
	if err != nil {
		return err
	}
	if s.json() {
		c.out.json(cluster)
	} else {
		printStatus(c.out, cluster)
	}
	switch {
	case cluster.Health.State == stateHealthy:
		return nil
	case cluster.Health.Available:
		return exitWith(ExitDegraded)
	}
	return exitWith(ExitFailed)
}

// Cluster health states, as reported in api.Health.
const (
	stateHealthy     = "healthy"     // no action is needed
	stateUnavailable = "unavailable" // the sidecar cannot serve lock requests
)

func printStatus(p *printer, g *api.Cluster) {
	p.line("%s", sanitize(g.Health.Message))
	for _, cause := range g.Health.Causes {
		p.line("  %s", sanitize(cause))
	}
	for _, note := range g.Health.Notes {
		p.line("note: %s", sanitize(note))
	}
	leader := "none known"
	if g.RaftLeader != nil {
		leader = sanitize(displayName(*g.RaftLeader))
	}
	p.line("")
	p.line("Raft leader  %s, term %d", leader, g.Term)
	lag := ""
	if g.CommitIndex > g.AppliedIndex {
		lag = fmt.Sprintf(" (%d behind)", g.CommitIndex-g.AppliedIndex)
	}
	p.line("log          committed %d, applied here %d%s", g.CommitIndex, g.AppliedIndex, lag)
	if g.Name != nil {
		p.line("name         %s", sanitize(*g.Name))
	}
	if g.ID != nil {
		p.line("cluster      %s", sanitize(*g.ID))
	}
	if len(g.Members) == 0 {
		return
	}
	rows := [][]string{{"MEMBER", "ROLE", "HEALTHY", "LAST CONTACT", "ADDRESS", "VERSION"}}
	for _, m := range sortedMembers(g.Members) {
		role, healthy, contact := memberCells(g, m)
		rows = append(rows, []string{displayName(m.MemberRef), role, healthy, contact, orZero(m.Address), orZero(m.Version)})
	}
	p.line("")
	p.table(rows)
}

// displayName returns a member's name, falling back to its address and then its ID.
func displayName(m api.MemberRef) string {
	switch {
	case m.Name != "":
		return m.Name
	case m.Address != nil:
		return *m.Address
	}
	return m.ID
}

// isStable reports whether polling again is unlikely to change the status. A member that has just joined or restarted
// may briefly appear unreachable, as may a new Raft leader.
func isStable(g *api.Cluster) bool {
	return g.RaftLeader == nil || g.FailureTolerance < 0 ||
		g.Health.State != stateUnavailable && !slices.ContainsFunc(g.Members, func(m api.Member) bool { return !m.Healthy })
}
