package store

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

var (
	voteTermKey    = []byte(keyLastVoteTerm)
	voteCandKey    = []byte(keyLastVoteCand)
	currentTermKey = []byte(keyCurrentTerm)
)

// setTerm sets the current term and stores it.
func setTerm(s *StableStore, term uint64) error {
	return errors.Join(s.SetUint64(currentTermKey, term), s.SaveTerm())
}

func vote(s raft.StableStore, term uint64, cand string) error {
	if err := s.SetUint64(voteTermKey, term); err != nil {
		return err
	}
	return s.Set(voteCandKey, []byte(cand))
}

func TestStableStore_MissingKeys_ReturnZeroValues(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	_, s, _ := d.rawStores()
	for _, k := range [][]byte{voteTermKey, currentTermKey} {
		if v, err := s.GetUint64(k); v != 0 || err != nil {
			t.Fatalf("%s: %d %v", k, v, err)
		}
	}
	if v, err := s.Get(voteCandKey); v != nil || err != nil {
		t.Fatalf("candidate %v %v", v, err)
	}
	if len(rec.errs) != 0 {
		t.Fatal(rec.errs)
	}
}

// With two separate keys, the new term would be paired with the old candidate, which would then be granted a vote in
// that term too.
func TestVote_CrashMidWrite_KeepsOldVote(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	_, s, _ := d.rawStores()
	if err := vote(s, 4, "n_old"); err != nil {
		t.Fatal(err)
	}
	if err := s.SetUint64(voteTermKey, 5); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d) // "crash": the candidate of term 5 was never written

	d, _ = mustOpen(t, path)
	_, s, _ = d.rawStores()
	term, err := s.GetUint64(voteTermKey)
	cand, err2 := s.Get(voteCandKey)
	if term != 4 || string(cand) != "n_old" || err != nil || err2 != nil {
		t.Fatalf("vote for %q in term %d (%v, %v)", cand, term, err, err2)
	}
	if err := vote(s, 5, "n_new"); err != nil {
		t.Fatal(err)
	}
}

// An unsaved term does not survive a crash, so nothing may depend on a term before it is saved.
func TestTerm_CrashBeforeSave_IsLost(t *testing.T) {
	uses := map[string]struct {
		use  func(*Dir) error
		want uint64
	}{
		"nothing": {func(*Dir) error { return nil }, 4},
		"send":    {(*Dir).SaveTerm, 5},
		"vote":    {func(d *Dir) error { return vote(d.stable, 5, "n_a") }, 5},
		"entry":   {func(d *Dir) error { return d.log.StoreLog(&raft.Log{Index: 1, Term: 5}) }, 5},
	}
	for what, c := range uses {
		t.Run(what, func(t *testing.T) {
			path := t.TempDir()
			d, _ := mustOpen(t, path)
			if err := errors.Join(d.SetBootstrapPromise(Promise{NodeIDs: []string{d.NodeID()}, Voters: 1}), vote(d.stable, 4, "n_old"),
				setTerm(d.stable, 4), d.stable.SetUint64(currentTermKey, 5), c.use(d)); err != nil {
				t.Fatal(err)
			}
			stored := d.StoredTerm()
			mustClose(t, d) // "crash": closing writes nothing
			d, _ = mustOpen(t, path)
			if got, err := d.stable.GetUint64(currentTermKey); got != c.want || stored != c.want || err != nil {
				t.Errorf("term %d, before the crash %d, want %d (%v)", got, stored, c.want, err)
			}
		})
	}
}

// Raft sends its vote requests before it writes its own vote, and both must share one transaction.
func TestVote_ByCandidate_TakesOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var saved []raftState
		fail := &failStop{onFatal: func(err error) { t.Error(err) }}
		s := newStableStore(raftDBFile, fail, raftState{Term: 4}, func(next raftState) error {
			time.Sleep(time.Second)
			saved = append(saved, next)
			return nil
		})
		if err := s.SetUint64(currentTermKey, 5); err != nil {
			t.Fatal(err)
		}
		var requests sync.WaitGroup
		for range 2 {
			requests.Go(func() {
				began := time.Now()
				if err := s.SaveTerm(); err != nil || time.Since(began) < time.Second {
					t.Errorf("sent after %v, %v", time.Since(began), err)
				}
			})
		}
		synctest.Wait()
		if err := vote(s, 5, "n_a"); err != nil {
			t.Fatal(err)
		}
		requests.Wait()
		if want := (raftState{Term: 5, VoteTerm: 5, VotedFor: "n_a"}); len(saved) != 1 || saved[0] != want {
			t.Errorf("saved %+v", saved)
		}
	})
}

func TestStableStore_TermOrVoteGoesBackward_IsFatal(t *testing.T) {
	bad := map[string]func(raft.StableStore) error{
		"term goes back":          func(s raft.StableStore) error { return s.SetUint64(currentTermKey, 6) },
		"vote goes back":          func(s raft.StableStore) error { return vote(s, 6, "n_b") },
		"second vote in the term": func(s raft.StableStore) error { return vote(s, 7, "n_b") },
		"vote without term":       func(s raft.StableStore) error { return s.Set(voteCandKey, []byte("n_b")) },
	}
	for what, f := range bad {
		t.Run(what, func(t *testing.T) {
			path := t.TempDir()
			d, _ := mustOpen(t, path)
			_, s, _ := d.rawStores()
			if err := errors.Join(s.SetUint64(currentTermKey, 7), vote(s, 7, "n_a"), vote(s, 7, "n_a"),
				s.SetUint64(currentTermKey, 7)); err != nil {
				t.Fatal(err)
			}
			mustClose(t, d)
			d, rec := mustOpen(t, path)
			_, s, _ = d.rawStores()
			if err := f(s); err == nil || len(rec.errs) != 1 {
				t.Fatalf("%v; fatal %v", err, rec.errs)
			}
		})
	}
}
