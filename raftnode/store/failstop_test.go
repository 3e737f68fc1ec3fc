package store

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// hangingLog is an entryLog on an unresponsive disk.
type hangingLog struct {
	*raft.InmemStore
	unblock chan struct{}
}

func (h hangingLog) StoreLogs(e []*raft.Log) error { <-h.unblock; return h.InmemStore.StoreLogs(e) }
func (h hangingLog) Append(e []*raft.Log) error    { return h.InmemStore.StoreLogs(e) }
func (h hangingLog) Sync() error                   { <-h.unblock; return nil }
func (h hangingLog) DeleteRange(a, b uint64) error {
	<-h.unblock
	return h.InmemStore.DeleteRange(a, b)
}
func (h hangingLog) SizeAfter(uint64) int64 { return 0 }
func (h hangingLog) GetLog(i uint64, e *raft.Log) error {
	<-h.unblock
	return h.InmemStore.GetLog(i, e)
}

// This applies to every kind of operation: log reads and writes, term and vote, and removals.
func TestFailStop_DiskHangs_StopsStore(t *testing.T) {
	uses := map[string]func(*Log, *StableStore) error{
		"a write to the log":             func(l *Log, _ *StableStore) error { return l.StoreLog(testEntry(2)) },
		"a write of Raft's term or vote": func(_ *Log, s *StableStore) error { return setTerm(s, 7) },
		"a sync of the log": func(l *Log, _ *StableStore) error {
			l.SetDeferredSync(func([]*raft.Log) bool { return true })
			return errors.Join(l.StoreLog(testEntry(2)), l.AwaitDurable(2))
		},
		"a removal of log entries":         func(l *Log, _ *StableStore) error { return l.DeleteRange(1, 1) },
		"a read of the log":                func(l *Log, _ *StableStore) error { return l.GetLog(1, &raft.Log{}) },
		"a write of Raft's term or vote ":  func(_ *Log, s *StableStore) error { return vote(s, 7, "n_a") },
		"a write to the log after a while": func(l *Log, _ *StableStore) error { time.Sleep(time.Hour); return l.StoreLog(testEntry(2)) },
	}
	for what, use := range uses {
		synctest.Test(t, func(t *testing.T) {
			rec := &fatalRecorder{}
			h := hangingLog{raft.NewInmemStore(), make(chan struct{})}
			if err := h.InmemStore.StoreLog(testEntry(1)); err != nil {
				t.Fatal(err)
			}
			fail := &failStop{onFatal: rec.fatal}
			l := &Log{inner: h, path: "log", failStop: fail}
			s := newStableStore(raftDBFile, fail, raftState{}, func(raftState) error { <-h.unblock; return nil })
			done := make(chan struct{})
			go func() { _ = use(l, s); close(done) }()
			if strings.HasSuffix(what, "while") {
				time.Sleep(time.Hour)
			}
			time.Sleep(StallTimeout - time.Second)
			synctest.Wait()
			if len(rec.snapshotErrs()) != 0 {
				t.Fatalf("%s: too soon: %v", what, rec.snapshotErrs())
			}
			time.Sleep(2 * time.Second)
			synctest.Wait()
			var stall *DiskStallError
			if len(rec.snapshotErrs()) != 1 || !errors.As(rec.snapshotErrs()[0], &stall) || !strings.HasPrefix(what, stall.Operation) ||
				stall.File != "log" && stall.File != raftDBFile {
				t.Fatalf("%s: %v", what, rec.snapshotErrs())
			}
			if _, err := l.LastIndex(); !errors.As(err, &stall) {
				t.Errorf("%s: got %v, want a stall error", what, err)
			}
			close(h.unblock) // too late
			<-done
		})
	}
}

// Operations that finish within the timeout are not stalls, however many there are.
func TestFailStop_SlowOperations_AreNotStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hangingLog{raft.NewInmemStore(), make(chan struct{})}
		l := &Log{inner: h, path: "log", failStop: &failStop{onFatal: func(err error) { t.Error(err) }}}
		for i := range uint64(5) {
			go func() {
				time.Sleep(StallTimeout - 2*time.Second)
				h.unblock <- struct{}{}
			}()
			if err := l.StoreLog(testEntry(i + 1)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * StallTimeout)
	})
}

// A process that was suspended during a write sees only one tick when it resumes.
func TestWaitForStall_ProcessSuspended_IsNotAStall(t *testing.T) {
	done, tick, result := make(chan struct{}), make(chan time.Time), make(chan bool)
	go func() { result <- waitForStall(done, tick) }()
	for range 3 { // one tick per suspension
		select {
		case tick <- time.Now():
		case <-result:
			t.Fatal("the disk was declared stalled too soon")
		}
	}
	close(done)
	if <-result {
		t.Error("the disk was declared stalled after the write had completed")
	}
}
