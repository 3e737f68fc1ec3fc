package mutants

import (
	"slices"
	"testing"
)

// simulationMutants lists the mutants that TestSearch in package raftnode finds without a known seed. Where a second
// layer of defense hides a bug, the entry also names the mutant that removes that layer.
var simulationMutants = [][]string{
	{"guard 17: what is committed is compared again"},
	{"guard 18: votes go by the voter's own configuration"},
	{"guard 18: pre-votes go by the voter's own configuration"},
	{"guard 15: a reverted machine goes on with its memory"},
	{"recovery: a member that was not told never knows"},
	{"members: changed without asking who would vote"},
	{"members: removed without asking who is left", "members: changed without asking who would vote"},
	{"members: a snapshot does not count as the end of the log"},
	{"withdraw: after wait_timeout an earlier attempt stays in the queue", "withdraw: wait_timeout while a later attempt waits"},
	{"withdraw: a run counts that nobody was told of"},
	{"withdraw: a lock that is given back is reported as held"},
	{"status: a dead voter delays the others"},
	{"broken link: no other way to the Raft leader is tried"},
	{"guard 23: the log after a snapshot is not kept"},
	{"founding: agents do not hear that their group has ended"},
	{"lend: a lent connection is not used"},
	{"guard 24: a Raft leader that commits nothing goes on"},
	{"broken link: a way that loses large packets is kept"},
	{"members: a voter that answers without the log is kept"},
}

// mutantsNamed returns the mutants with the given names.
func mutantsNamed(t *testing.T, names []string) (bugs []*mutant) {
	t.Helper()
	for _, name := range names {
		i := slices.IndexFunc(table, func(m mutant) bool { return m.Name == name })
		if i < 0 {
			t.Fatalf("no mutant is named %q", name)
		}
		bugs = append(bugs, &table[i])
	}
	return bugs
}

func TestSearched_NamesExistingMutants(t *testing.T) {
	for _, names := range simulationMutants {
		mutantsNamed(t, names)
	}
}
