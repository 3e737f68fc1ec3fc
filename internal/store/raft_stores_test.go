package store

import (
	"errors"
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
)

// After the store has failed, calls that would make raft panic terminate the goroutine, and calls whose errors raft
// handles return them.
func TestRaftStores_AfterFailure_ExitGoroutineInsteadOfPanic(t *testing.T) {
	uses := map[string]struct {
		use  func(raft.LogStore, raft.StableStore) error
		ends bool
	}{
		"read an entry":    {func(l raft.LogStore, _ raft.StableStore) error { return l.GetLog(2, &raft.Log{}) }, true},
		"write a term":     {func(_ raft.LogStore, s raft.StableStore) error { return s.SetUint64(currentTermKey, 9) }, true},
		"write an entry":   {func(l raft.LogStore, _ raft.StableStore) error { return l.StoreLog(testEntry(4)) }, false},
		"write a vote":     {func(_ raft.LogStore, s raft.StableStore) error { return vote(s, 9, "n_a") }, false},
		"remove entries":   {func(l raft.LogStore, _ raft.StableStore) error { return l.DeleteRange(1, 2) }, false},
		"read the last":    {func(l raft.LogStore, _ raft.StableStore) error { _, err := l.LastIndex(); return err }, false},
		"read a term":      {func(_ raft.LogStore, s raft.StableStore) error { _, err := s.GetUint64(currentTermKey); return err }, false},
		"a missing entry":  {func(l raft.LogStore, _ raft.StableStore) error { return l.GetLog(99, &raft.Log{}) }, true},
		"a missing entry ": {nil, false},
	}
	for what, u := range uses {
		path := t.TempDir()
		bootstrapDir(t, path, 3)
		d, rec := mustOpen(t, path)
		logs, stable, _ := d.RaftStores()
		if u.use == nil {
			if err := logs.GetLog(99, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("%s: %v", what, err)
			}
			continue
		}
		if m, ok := logs.(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
			t.Error("raft must empty the log when a snapshot is installed")
		}
		_ = d.failStop.reportFatal(errors.New("the disk is gone"))
		deferred, returned := false, error(nil)
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() { deferred = true }()
			returned = errors.New("never returned")
			returned = u.use(logs, stable)
		}()
		<-done
		if quiet := returned != nil && returned.Error() == "never returned"; quiet != u.ends || !deferred ||
			returned == nil || len(rec.errs) != 1 {
			t.Errorf("%s: returned %v, exited quietly: %v; fatal errors %v", what, returned, quiet, rec.errs)
		}
	}
}

func TestRaftStores_CachedEntry_DoesNotRetainFuture(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d, _ := mustOpen(t, path)
	logs, _, _ := d.RaftStores()
	future := &struct { // like raft's logFuture
		log      raft.Log
		response *[1024]byte
	}{*testEntry(4), new([1024]byte)}
	response := weak.Make(future.response)
	if err := logs.StoreLogs([]*raft.Log{&future.log}); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if response.Value() != nil {
		t.Error("the log store keeps the state machine's response in memory")
	}
	var got raft.Log
	if err := logs.GetLog(4, &got); err != nil || got.Index != 4 {
		t.Errorf("got entry %d, %v; want entry 4", got.Index, err)
	}
}
