package replica

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/store"
)

// blockingFSM blocks in Apply until unblock is closed.
type blockingFSM struct{ entered, unblock chan struct{} }

func (f *blockingFSM) Apply(*raft.Log) any {
	close(f.entered)
	<-f.unblock
	return nil
}
func (f *blockingFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (f *blockingFSM) Restore(io.ReadCloser) error         { return errors.New("none") }

// raft never completes the future of an entry that is waiting for the state machine at shutdown.
func TestFailOnShutdown_PendingEntry_ReturnsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := raft.NewInmemStore()
		addr, transport := raft.NewInmemTransport("")
		c := raft.DefaultConfig()
		c.LocalID, c.LogLevel = "n", "OFF"
		m := &blockingFSM{make(chan struct{}), make(chan struct{})}
		servers := raft.Configuration{Servers: []raft.Server{{ID: "n", Address: addr}}}
		if err := raft.BootstrapCluster(c, store, store, raft.NewInmemSnapshotStore(), transport, servers); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(c, m, store, store, raft.NewInmemSnapshotStore(), transport)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		down := make(chan struct{})
		failOnShutdown(r.Apply([]byte("stays"), time.Second), down)
		<-m.entered
		forgotten := failOnShutdown(r.Barrier(time.Second), down)
		errCh := make(chan error, 1)
		go func() { errCh <- forgotten.Error() }()
		synctest.Wait() // the entry is committed and waiting for the state machine
		shutdown := r.Shutdown()
		close(down)
		if err := <-errCh; !errors.Is(err, raft.ErrRaftShutdown) {
			t.Errorf("got %v, want ErrRaftShutdown", err)
		}
		close(m.unblock)
		if err := shutdown.Error(); err != nil {
			t.Error(err)
		}
	})
}

// raft shuts down before it has received a VerifyLeader call. The goroutine waiting for the result must exit, or it
// would keep the whole old raft instance in memory. Whether raft accepts such a call is random, so the test makes
// several.
func TestVerifyLeader_RaftShutDown_LeaksNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := raft.NewInmemStore()
		_, transport := raft.NewInmemTransport("")
		c := raft.DefaultConfig()
		c.LocalID, c.LogLevel = "n", "OFF"
		r, err := raft.NewRaft(c, new(blockingFSM), store, store, raft.NewInmemSnapshotStore(), transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		m := &Instance{Raft: r, shutdownCh: make(chan struct{})}
		var verifiers []*leaderVerifier
		for range 20 {
			verifiers = append(verifiers, newLeaderVerifier(m, new(TermProbers), "n", 1, verifyLeaderTimeout))
			verifiers[len(verifiers)-1].triggerHeartbeats()
		}
		close(m.shutdownCh)
		synctest.Wait()
		for i, v := range verifiers {
			if v.pendingTriggers.Load() > 0 {
				t.Errorf("call %d is still waiting for a response", i)
			}
		}
	})
}

// With BatchApplyCh, raft never completes the futures that are still queued at shutdown.
func TestRaftConfig_DisablesBatchApplyCh(t *testing.T) {
	dir, err := store.Open(t.TempDir(), store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	r := &Replica{cfg: Config{ID: "n", Timing: LANTiming, Dir: dir}}
	if r.raftConfig().BatchApplyCh {
		t.Error("raft queues entries beyond what it has taken")
	}
}
