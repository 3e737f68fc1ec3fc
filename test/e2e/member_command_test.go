//go:build e2e

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestCLI_MemberListAndRemove_ManageRealCluster runs the member commands against a real cluster.
func TestCLI_MemberListAndRemove_ManageRealCluster(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--non-voters", "0", "--zone", "here", testcluster.StableLeaderFlag)
	leader := g.Leader()
	stays, lost := g.NodesExcept(leader)[0], g.NodesExcept(leader)[1]
	want := func(r testcluster.CommandResult, code int, says ...string) {
		t.Helper()
		for _, s := range says {
			if r.ExitCode != code || !strings.Contains(r.Stdout+r.Stderr, s) {
				t.Errorf("exit code %d, want %d and %q:\n%s%s", r.ExitCode, code, s, r.Stdout, r.Stderr)
			}
		}
	}
	want(stays.Run("member", "list", "--server", stays.API), 0, "voter, Raft leader", "here", lost.Peer)
	remove := func(who string) testcluster.CommandResult {
		t.Helper()
		return stays.Run("member", "remove", who, "--data-dir", stays.Dir)
	}
	want(remove("nobody"), 1, "0 members named nobody")
	lost.Kill()
	testcluster.Eventually(t, testenv.Timeout, lost.Name+" to be missed", func() error {
		if r := leader.Roles(); len(r.Unhealthy) != 1 {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	var rejected testcluster.CommandResult
	testenv.Eventually(t, "a removal that no election interrupts", func() bool {
		rejected = remove(leader.Name)
		return !strings.Contains(rejected.Stderr, "outcome_unknown") && !strings.Contains(rejected.Stderr, "no_leader")
	})
	want(rejected, 1, "would_lose_quorum", "nothing was done")
	want(remove(lost.Name), 0, lost.Name+" (", "was removed from the cluster")
	want(remove(lost.Name), 1, "nothing was done") // the node may learn of the removal slightly later
	want(remove(leader.Name), 0, "If still running, it is now a proxy")
	want(remove(stays.Name), 1, "last_voter")
	testcluster.Eventually(t, testenv.Timeout, stays.Name+" to lead alone", func() error {
		if r := stays.Roles(); fmt.Sprint(r.Voters) != fmt.Sprint([]string{stays.Name}) || len(r.Proxies) != 1 {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	stays.Post("/v1/locks/nightly", "ttl", "1h").Want(t, 201)
}
