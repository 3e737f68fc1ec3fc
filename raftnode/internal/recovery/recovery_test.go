package recovery

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/store"
)

// newQuorumLostDir creates the data directory of one member of a three-node cluster that has never granted a lock.
func newQuorumLostDir(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	d := open(t, store.Open, dir)
	logs, stable, _ := d.RaftStores()
	three := raft.Configuration{}
	for _, id := range []string{d.NodeID(), "n_b", "n_c"} {
		three.Servers = append(three.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	settings := lease.DefaultSettings()
	boot := lease.Entry{Term: 2, Commands: []lease.Command{&lease.Configure{Settings: &settings, MinToken: 1000}}}
	must(t, stable.SetUint64([]byte("CurrentTerm"), 2), logs.StoreLogs([]*raft.Log{
		{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(three)},
		{Index: 2, Term: 2, Type: raft.LogCommand, Data: lease.AppendEntry(nil, &boot)},
	}), d.SetJoinedCluster("old"), d.UpdateMembership(func(m *store.Membership) { m.LogInitialized, m.HadPeers = true, true }), d.Close())
	return dir
}

func open(t *testing.T, open func(string, store.Options) (*store.Dir, error), dir string) *store.Dir {
	t.Helper()
	d, err := open(dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	must(t, err)
	return d
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A crash interrupts a recovery after it has written its entries. The second attempt must not add any more.
func TestRun_Resumed_ReportsTokenFromLog(t *testing.T) {
	dir := newQuorumLostDir(t)
	file := filepath.Join(dir, "membership.json")
	d := open(t, store.OpenOffline, dir)
	log, err := ReplayLog(d)
	must(t, err)
	first := entryBuilder{nodeID: d.NodeID(), now: time.Now()}
	must(t, first.chooseTokenFloor(log))
	var midRecovery []byte
	_, err = d.Recover("new", func(term, index uint64) []*raft.Log {
		midRecovery, err = os.ReadFile(file)
		return first.buildEntries(term, index)
	})
	must(t, err, d.Close(), os.WriteFile(file, midRecovery, 0o600))

	var s SourceDir
	result, err := Run(dir, "test", func(found SourceDir) error { s = found; return nil })
	must(t, err)
	d = open(t, store.OpenOffline, dir)
	log, err = ReplayLog(d)
	must(t, err, d.Close())
	if last := log.State.LastToken(); !s.RecoveryInterrupted || result.TokenFloor != last || last != first.tokenFloor {
		t.Errorf("tokens are to be above %d, and the last one is %d; unfinished: %v", result.TokenFloor, last, s.RecoveryInterrupted)
	}
}

func TestNewClusterID_IdentifiesSourceNode(t *testing.T) {
	id := newClusterID("n_a")
	if !IsRecoveredFromNode(id, "n_a") || IsRecoveredFromNode(id, "n_b") || IsRecoveredFromNode("", "n_a") || id == newClusterID("n_a") {
		t.Errorf("%s does not name its node alone, or is not random", id)
	}
}
