package mutants

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var searchWithin = flag.Duration("search", 0, "have random histories look for each of the searched bugs, for so long at most")

// searched names the seeded bugs that TestSearch of package raftnode finds from scratch. Where another
// layer of defence hides a bug, the entry names the seeded bug that removes that layer too.
var searched = [][]string{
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

// TestSearch_SeededBug_IsFound prints how long the search needed for each bug.
func TestSearch_SeededBug_IsFound(t *testing.T) {
	for _, names := range searched {
		var bugs []*mutant
		for _, name := range names {
			i := slices.IndexFunc(table, func(m mutant) bool { return m.Name == name })
			if i < 0 {
				t.Fatalf("no seeded bug is called %q", name)
			}
			bugs = append(bugs, &table[i])
		}
		if *searchWithin == 0 {
			continue
		}
		t.Run(strings.ReplaceAll(names[0], " ", "-"), func(t *testing.T) { mustBeFound(t, bugs, *searchWithin) })
	}
}

// failure is a line in which a test says what is wrong.
var failure = regexp.MustCompile(`(?m)^\s+\w+_test\.go:\d+: .*$|^panic: .*$`)

// repeat is the line with the seed of a failed history.
var repeat = regexp.MustCompile(`seed \d+; repeat it with.*`)

// mustBeFound runs the search with the bugs until it fails. Each run has other histories.
func mustBeFound(t *testing.T, bugs []*mutant, within time.Duration) {
	begin := time.Now()
	out, err := testWithBugs(t, "./raftnode", bugs, "-test.run=^TestSearch$",
		"-test.timeout="+(within+time.Minute).String(), "-search="+within.String(),
		fmt.Sprint("-search-seed=", rand.Uint32()))
	if err == nil {
		t.Fatalf("not found within %v", within)
	}
	t.Logf("found after %v: %.200s\n%s", time.Since(begin).Round(time.Second), strings.TrimSpace(failure.FindString(out)),
		repeat.FindString(out))
}
