package replica

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
)

const (
	manyLocks = 1_000_000
	underLoad = 64 // commands in one entry
)

// solo is a group of one member with its data directory, but without a peer port.
type solo struct {
	testing.TB
	dir  *store.Dir
	raft *raft.Raft
	seq  uint64
	now  lease.Time
}

func (s *solo) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// startSolo starts the member, and returns when it leads and has applied its log.
func startSolo(t testing.TB, path string) *solo {
	t.Helper()
	fatal := func(err error) { t.Error(err) }
	s := &solo{TB: t}
	var err error
	s.dir, err = store.Open(path, store.Options{Fatal: fatal})
	s.must(err)
	logs, stable, _ := s.dir.RaftStores()
	snapshots, err := s.dir.Snapshots()
	s.must(err)
	id := s.dir.NodeID()
	c := (&Replica{cfg: Config{ID: raft.ServerID(id), Timing: Fast}, raftLog: hclog.NewNullLogger()}).raftConfig()
	c.SnapshotInterval = time.Hour
	address, transport := raft.NewInmemTransport("")
	if last, err := logs.LastIndex(); err == nil && last == 0 {
		s.must(s.dir.SetPromise(store.Promise{Nodes: []string{id}, Voters: 1}))
		servers := []raft.Server{{ID: c.LocalID, Address: address}}
		s.must(raft.BootstrapCluster(c, logs, stable, snapshots, transport, raft.Configuration{Servers: servers}))
		s.must(s.dir.SetJoined("cluster"))
	}
	s.must(checkReadable(logs, snapshots, new(commandGaps)))
	s.raft, err = raft.NewRaft(c, testMachine(fatal), logs, stable, snapshots, transport)
	s.must(err)
	<-s.raft.LeaderCh()
	s.must(s.raft.Barrier(0).Error())
	return s
}

func (s *solo) stop() {
	s.must(s.raft.Shutdown().Error())
	s.must(s.dir.Close())
}

// commit applies commands as one log entry. It returns how long that took.
func (s *solo) commit(commands ...lease.Command) time.Duration {
	s.Helper()
	low := s.seq
	for i := range commands {
		s.seq++
		commands[i].Identity = lease.Identity{Session: 1, Seq: s.seq, Low: low}
	}
	s.now += 1000
	entry := lease.AppendEntry(nil, &lease.Entry{Term: s.raft.CurrentTerm(), Now: s.now, Commands: commands})
	began := time.Now()
	f := s.raft.Apply(entry, time.Minute)
	s.must(f.Error())
	took := time.Since(began)
	for _, r := range f.Response().([]lease.Result) {
		if r.Code != lease.OK {
			s.Fatal(r.Code, r.Detail)
		}
	}
	return took
}

func lockOf(i int) lease.Command {
	random := uint64(i) * 0x9e3779b97f4a7c15 // lease IDs are in another order than the names
	return lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: fmt.Sprintf("held-%d", i), Limit: 1,
		Lease: lease.ID(fmt.Sprintf("%s%022d", lease.MadePrefix, random)), Owner: "client", TTL: time.Hour}
}

// hold acquires the locks from one number up to another one, with size of them in each log entry.
func (s *solo) hold(from, to, size int) {
	for ; from < to; from += size {
		commands := make([]lease.Command, 0, size)
		for i := from; i < from+size; i++ {
			commands = append(commands, lockOf(i))
		}
		s.commit(commands...)
	}
}

// renewSome renews random leases in one log entry. It returns how long that took.
func (s *solo) renewSome() time.Duration {
	commands := make([]lease.Command, underLoad)
	for i := range commands {
		commands[i] = lease.Command{Op: lease.OpRenewLease, Lease: lockOf(rand.IntN(manyLocks)).Lease}
	}
	return s.commit(commands...)
}

func startWithManyLocks(b *testing.B, path string) *solo {
	s := startSolo(b, path)
	settings := lease.DefaultSettings()
	s.commit(lease.Command{Op: lease.OpConfigure, Settings: &settings}, lease.Command{Op: lease.OpOpenSession})
	s.hold(0, manyLocks, 1000)
	return s
}

// BenchmarkCommitDuringSnapshot reports the longest commit while a snapshot of a million locks is
// written, and the longest of as many commits without a snapshot.
func BenchmarkCommitDuringSnapshot(b *testing.B) {
	s := startWithManyLocks(b, filepath.Join(b.TempDir(), "data"))
	defer s.stop()
	var during, without time.Duration
	for b.Loop() {
		written := make(chan error, 1)
		go func() { written <- s.raft.Snapshot().Error() }()
		commits := 0
		for ; len(written) == 0; commits++ {
			during = max(during, s.renewSome())
		}
		s.must(<-written)
		for range commits {
			without = max(without, s.renewSome())
		}
	}
	b.ReportMetric(float64(during.Microseconds())/1000, "longest-ms")
	b.ReportMetric(float64(without.Microseconds())/1000, "longest-without-ms")
}

// BenchmarkRestart starts a member with a million locks, a tenth of them in the log after the
// snapshot.
func BenchmarkRestart(b *testing.B) {
	path := filepath.Join(b.TempDir(), "data")
	s := startWithManyLocks(b, path)
	s.must(s.raft.Snapshot().Error())
	for range manyLocks / 10 / underLoad {
		s.renewSome()
	}
	s.stop()
	for b.Loop() {
		startSolo(b, path).stop()
		runtime.GC()
	}
}
