package mutants

import (
	"slices"
	"testing"
)

// simulationMutants lists the mutants that TestSimulation in package raftnode finds without a known seed. Where a second
// layer of defense hides a bug, the entry also names the mutant that removes that layer.
var simulationMutants = [][]string{
	{"snapshot boundary: committed entries are compared again"},
	{"votes by term and log: votes depend on the voter's configuration"},
	{"votes by term and log: pre-votes depend on the voter's configuration"},
	{"disk rollback: a reverted machine continues with its in-memory state"},
	{"recovery: a member that was not notified never learns of it"},
	{"members: changed without asking who would vote"},
	{"members: removed without asking who is left", "members: changed without asking who would vote"},
	{"members: a snapshot does not count as the end of the log"},
	{"withdraw: after wait_timeout an earlier attempt stays in the queue", "withdraw: wait_timeout while a later attempt waits"},
	{"withdraw: a run counts although its grant was never delivered"},
	{"withdraw: a lock that is given back is reported as held"},
	{"status: a dead voter delays the others"},
	{"broken link: no other route to the Raft leader is tried"},
	{"compaction floor: the log after a snapshot is not kept"},
	{"bootstrap: proxies do not learn that their cluster has shut down"},
	{"lend: a lent connection is not used"},
	{"stalled leader: a Raft leader that commits nothing does not step down"},
	{"broken link: a route that loses large packets is kept"},
	{"members: a reachable voter that does not replicate is kept"},
}

// mutantsNamed returns the mutants with the given names.
func mutantsNamed(t *testing.T, names []string) (mutants []*mutant) {
	t.Helper()
	for _, name := range names {
		i := slices.IndexFunc(table, func(m mutant) bool { return m.Name == name })
		if i < 0 {
			t.Fatalf("no mutant is named %q", name)
		}
		mutants = append(mutants, &table[i])
	}
	return mutants
}

func TestSimulationMutants_ExistInTable(t *testing.T) {
	for _, names := range simulationMutants {
		mutantsNamed(t, names)
	}
}
