package store

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// counterFSM is a state machine that counts what it applied.
type counterFSM struct{ n int }

func (c *counterFSM) Apply(*raft.Log) any                 { c.n++; return c.n }
func (c *counterFSM) Snapshot() (raft.FSMSnapshot, error) { return &counterFSM{c.n}, nil }
func (c *counterFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	_, err := fmt.Fscan(r, &c.n)
	return err
}
func (c *counterFSM) Release() {}
func (c *counterFSM) Persist(s raft.SnapshotSink) error {
	if _, err := fmt.Fprint(s, c.n); err != nil {
		return err
	}
	return s.Close()
}

// This test runs a single-node cluster through bootstrap, applies, a snapshot that compacts the log, and restarts.
func TestRaftStores_BootstrapSnapshotRestart_KeepState(t *testing.T) {
	path := t.TempDir()
	want := 0
	for boot := range 3 {
		d, rec := mustOpen(t, path)
		logs, stable, _ := d.RaftStores()
		snaps, err := d.Snapshots()
		if err != nil {
			t.Fatal(err)
		}
		id := d.NodeID()
		conf := raft.DefaultConfig()
		conf.LocalID, conf.Logger, conf.TrailingLogs = raft.ServerID(id), hclog.NewNullLogger(), 3
		conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond,
			40*time.Millisecond
		_, trans := raft.NewInmemTransport(raft.ServerAddress(id))
		if boot == 0 {
			found := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
			if err := d.SetBootstrapPromise(Promise{NodeIDs: []string{id}, Voters: 1}); err != nil {
				t.Fatal(err)
			}
			if err := raft.BootstrapCluster(conf, logs, stable, snaps, trans, found); err != nil {
				t.Fatal(err)
			}
			if err := d.SetJoinedCluster("cluster"); err != nil {
				t.Fatal(err)
			}
		}
		fsm := &counterFSM{}
		r, err := raft.NewRaft(conf, fsm, logs, stable, snaps, trans)
		if err != nil {
			t.Fatal(err)
		}
		if !<-r.LeaderCh() {
			t.Fatal("not elected")
		}
		for range 20 {
			f := r.Apply([]byte("x"), time.Minute)
			if err := f.Error(); err != nil {
				t.Fatal(err)
			}
			if want++; f.Response() != want {
				t.Fatalf("boot %d: applied %v, want %d", boot, f.Response(), want)
			}
		}
		if err := r.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if first, err := logs.FirstIndex(); err != nil || first < uint64(want)-1 {
			t.Fatalf("log not compacted: first %d, %v", first, err)
		}
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		mustClose(t, d)
		if len(rec.errs) != 0 {
			t.Fatal(rec.errs)
		}
	}
}

// blockingSnapshotFSM is a state machine for one command. Its snapshots wait for proceed before they are written.
type blockingSnapshotFSM struct {
	counterFSM
	applied, writing, proceed chan struct{}
}

func (s *blockingSnapshotFSM) Apply(l *raft.Log) any {
	defer close(s.applied)
	return s.counterFSM.Apply(l)
}

func (s *blockingSnapshotFSM) Snapshot() (raft.FSMSnapshot, error) { return s, nil }
func (s *blockingSnapshotFSM) Persist(sink raft.SnapshotSink) error {
	close(s.writing)
	<-s.proceed
	return s.counterFSM.Persist(sink)
}

// A follower is writing its own snapshot while the leader sends a newer one. Without the workaround, raft would treat
// the older one as its latest.
func TestSnapshots_OlderFinishesAfterInstall_RaftKeepsNewer(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	logs, stable, _ := d.RaftStores()
	snaps, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = raft.ServerID(d.NodeID()), hclog.NewNullLogger()
	at, trans := raft.NewInmemTransport(raft.ServerAddress(d.NodeID()))
	_, leader := raft.NewInmemTransportWithTimeout("leader", testenv.Timeout)
	leader.Connect(at, trans)
	conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour // no election on a busy machine
	fsm := &blockingSnapshotFSM{applied: make(chan struct{}), writing: make(chan struct{}), proceed: make(chan struct{})}
	r, err := raft.NewRaft(conf, fsm, logs, stable, snaps, trans)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Shutdown().Error() }()

	members := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: at},
		{ID: "leader", Address: "leader"}}})
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}
	var appended raft.AppendEntriesResponse
	if err := leader.AppendEntries(conf.LocalID, at, &raft.AppendEntriesRequest{RPCHeader: header, Term: 1,
		Entries: []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: members},
			{Index: 2, Term: 1, Type: raft.LogCommand}}, LeaderCommitIndex: 2}, &appended); err != nil || !appended.Success {
		t.Fatalf("%+v, %v", appended, err)
	}
	<-fsm.applied // raft takes no snapshot without a new command
	older := r.Snapshot()
	<-fsm.writing
	var installed raft.InstallSnapshotResponse
	if err := leader.InstallSnapshot(conf.LocalID, at, &raft.InstallSnapshotRequest{RPCHeader: header,
		SnapshotVersion: raft.SnapshotVersionMax, Term: 1, LastLogIndex: 50, LastLogTerm: 1, Configuration: members,
		ConfigurationIndex: 1, Size: 2}, &installed, strings.NewReader("49")); err != nil || !installed.Success {
		t.Fatalf("%+v, %v", installed, err)
	}
	close(fsm.proceed)
	if err := older.Error(); err == nil {
		t.Error("the older snapshot counts")
	}
	if last := r.Stats()["last_snapshot_index"]; last != "50" || len(rec.snapshotErrs()) != 0 {
		t.Errorf("got last snapshot index %s, fatal errors %v; want 50 and none", last, rec.snapshotErrs())
	}
}
