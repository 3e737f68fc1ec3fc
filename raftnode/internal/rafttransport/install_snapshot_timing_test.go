package rafttransport

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// snapshotFixture is a follower with a snapshot that ends at index 100, and a leader without Raft.
type snapshotFixture struct {
	t       *testing.T
	lead, f *testNode
	header  raft.RPCHeader
	conf    raft.Configuration
}

func newSnapshotFixture(t *testing.T, n *simnet.Net) *snapshotFixture {
	s := &snapshotFixture{t: t, lead: newTestNode("n1"), f: newTestNode("n2")}
	for _, nd := range []*testNode{s.lead, s.f} {
		s.conf.Servers = append(s.conf.Servers, raft.Server{ID: nd.id, Address: raftAddress(nd.id)})
		nd.open(t, n)
	}
	s.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.lead.id), Addr: []byte(s.lead.id)}
	s.f.startRaft(t)
	s.lead.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 3, peerRemoved: true})
	if err := s.sendSnapshot(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *snapshotFixture) close() {
	s.lead.close()
	s.f.close()
}

func (s *snapshotFixture) sendSnapshot() error { return s.sendSnapshotFrom(strings.NewReader("state")) }

func (s *snapshotFixture) sendSnapshotFrom(data io.Reader) error {
	var resp raft.InstallSnapshotResponse
	return s.lead.trans.InstallSnapshot(s.f.id, raftAddress(s.f.id), &raft.InstallSnapshotRequest{RPCHeader: s.header,
		SnapshotVersion: 1, Term: 3, Size: 5, LastLogIndex: 100, LastLogTerm: 3,
		Configuration: raft.EncodeConfiguration(s.conf), ConfigurationIndex: 1}, &resp, data)
}

// sendFirstEntry sends the first entry after the snapshot.
func (s *snapshotFixture) sendFirstEntry() (resp raft.AppendEntriesResponse, err error) {
	err = s.lead.trans.AppendEntries(s.f.id, raftAddress(s.f.id), &raft.AppendEntriesRequest{RPCHeader: s.header, Term: 3,
		PrevLogEntry: 100, PrevLogTerm: 3, Entries: []*raft.Log{{Index: 101, Term: 3, Data: []byte("acked")}}}, &resp)
	return resp, err
}

// A restarting follower receives the snapshot that it already has before its raft is running.
func TestInstallSnapshot_BeforeRaftRuns_KeepsEntries(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		s := newSnapshotFixture(t, n)
		defer s.close()
		if resp, err := s.sendFirstEntry(); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		s.f.close()
		s.f.open(t, n)
		errCh := make(chan error, 1)
		go func() { errCh <- s.sendSnapshot() }()
		time.Sleep(100 * time.Millisecond)
		s.f.startRaft(t)
		if err := <-errCh; err != nil {
			t.Fatal(err)
		}
		var l raft.Log
		if err := s.f.store.GetLog(101, &l); err != nil {
			t.Errorf("failed to read the acknowledged entry: %v; raft's last index is %d", err, s.f.raft.LastIndex())
		}
	})
}

// The leader resends the first entries after a snapshot while the follower is still writing them.
func TestAppendEntries_RetriedDuringWrite_IsAccepted(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		s := newSnapshotFixture(t, n)
		defer s.close()
		s.f.store.setDelay(1500 * time.Millisecond) // the leader waits for 1 s
		if resp, err := s.sendFirstEntry(); err == nil {
			t.Fatalf("got response %+v, want a timeout", resp)
		}
		if resp, err := s.sendFirstEntry(); err != nil || !resp.Success {
			t.Errorf("repeated: %+v, %v", resp, err)
		}
	})
}

// slowReader pauses before every read.
type slowReader struct {
	pause time.Duration
	io.Reader
}

func (s slowReader) Read(b []byte) (int, error) {
	time.Sleep(s.pause)
	return s.Reader.Read(b)
}

// A follower reads a snapshot that it does not need, over a slow connection.
func TestInstallSnapshot_RedundantAndSlow_DoesNotBlockHeartbeats(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		s := newSnapshotFixture(t, n)
		defer s.close()
		errCh := make(chan error, 1)
		go func() { errCh <- s.sendSnapshotFrom(slowReader{450 * time.Millisecond, strings.NewReader("state")}) }()
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		var resp raft.AppendEntriesResponse
		err := s.lead.trans.AppendEntries(s.f.id, raftAddress(s.f.id), &raft.AppendEntriesRequest{RPCHeader: s.header, Term: 3},
			&resp)
		if took := time.Since(began); err != nil || !resp.Success || took > leaseTimeout {
			t.Errorf("a heartbeat: %+v, %v after %v", resp, err, took)
		}
		if err := <-errCh; err != nil {
			t.Error(err)
		}
	})
}
