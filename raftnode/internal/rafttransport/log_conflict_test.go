package rafttransport

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestLeaderLacksEntry_ComparesTerms(t *testing.T) {
	const currentTerm = 5
	committed := EntryID{Index: 10, Term: 3}
	for name, c := range map[string]struct {
		term     uint64
		previous EntryID
		entries  []*raft.Log
		want     bool
	}{
		"heartbeat":                {5, EntryID{}, nil, false},
		"resent entries":           {5, EntryID{9, 2}, []*raft.Log{{Index: 10, Term: 3}, {Index: 11, Term: 5}}, false},
		"later term at the entry":  {5, EntryID{9, 3}, []*raft.Log{{Index: 10, Term: 5}}, true},
		"later term before it":     {6, EntryID{7, 4}, nil, true},
		"earlier term after it":    {5, EntryID{12, 2}, nil, true},
		"deposed leader's request": {4, EntryID{10, 4}, nil, false},
	} {
		req := &raft.AppendEntriesRequest{
			Term: c.term, PrevLogEntry: c.previous.Index, PrevLogTerm: c.previous.Term, Entries: c.entries,
		}
		if got := leaderLacksEntry(req, committed, currentTerm); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		if leaderLacksEntry(req, EntryID{}, currentTerm) {
			t.Errorf("%s: conflicts with an empty log", name)
		}
	}
}
