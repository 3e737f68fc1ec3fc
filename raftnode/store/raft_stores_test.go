package store

import (
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
)

func TestRaftStores_AfterFailure_DoNotMakeRaftPanic(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d, _ := mustOpen(t, path)
	logs, stable, _ := d.RaftStores()
	if m, ok := logs.(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
		t.Error("raft must empty the log when a snapshot is installed")
	}
	if err := logs.GetLog(99, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a missing entry: %v", err)
	}
	full := d.failStop.reportFatal(errors.New("the disk is full"))
	if err := errors.Join(logs.GetLog(2, new(raft.Log)), stable.SetUint64(currentTermKey, 9)); err != nil {
		t.Errorf("raft would panic: %v", err)
	}
	for i, err := range []error{d.SaveTerm(), vote(stable, 9, "n_a"), logs.StoreLog(testEntry(4)), logs.DeleteRange(1, 2)} {
		if err == nil || !strings.Contains(err.Error(), full.Error()) {
			t.Errorf("write %d returned %v", i, err)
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

func TestRaftStores_UnreadableEntry_IsExplainedBeforeRaftSeesError(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d, _ := mustOpen(t, path)
	var explanations atomic.Int32
	d.failStop.onFatal = func(error) {
		for range 10_000 { // let the other readers overtake this one
			runtime.Gosched()
		}
		explanations.Add(1)
	}
	segment := findFile(t, path, firstSegment)
	mustWriteFile(t, segment, make([]byte, len(mustReadFile(t, segment))))
	logs, _, _ := d.RaftStores()
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			err := logs.GetLog(2, new(raft.Log))
			if n := explanations.Load(); n != 1 || err == nil || !mentionsFile(err, firstSegment) || !hasRemedy(err) {
				t.Errorf("got %v after %d explanations", err, n)
			}
		})
	}
	readers.Wait()
}
