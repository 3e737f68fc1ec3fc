package peer

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// seamed is a follower with a snapshot that ends at index 100, and a leader without Raft.
type seamed struct {
	t       *testing.T
	lead, f *node
	header  raft.RPCHeader
	conf    raft.Configuration
}

func newSeamed(t *testing.T, n *simnet.Net) *seamed {
	s := &seamed{t: t, lead: newNode("n1"), f: newNode("n2")}
	for _, nd := range []*node{s.lead, s.f} {
		s.conf.Servers = append(s.conf.Servers, raft.Server{ID: nd.id, Address: address(nd.id)})
		nd.open(t, n)
	}
	s.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.lead.id), Addr: []byte(s.lead.id)}
	s.f.startRaft(t)
	s.lead.trans.Bind(&view{state: raft.Leader, term: 3, gone: true})
	if err := s.snapshot(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *seamed) close() {
	s.lead.close()
	s.f.close()
}

func (s *seamed) snapshot() error { return s.send(strings.NewReader("state")) }

func (s *seamed) send(data io.Reader) error {
	var resp raft.InstallSnapshotResponse
	return s.lead.trans.InstallSnapshot(s.f.id, address(s.f.id), &raft.InstallSnapshotRequest{RPCHeader: s.header,
		SnapshotVersion: 1, Term: 3, Size: 5, LastLogIndex: 100, LastLogTerm: 3,
		Configuration: raft.EncodeConfiguration(s.conf), ConfigurationIndex: 1}, &resp, data)
}

// first sends the first entry behind the snapshot.
func (s *seamed) first() (resp raft.AppendEntriesResponse, err error) {
	err = s.lead.trans.AppendEntries(s.f.id, address(s.f.id), &raft.AppendEntriesRequest{RPCHeader: s.header, Term: 3,
		PrevLogEntry: 100, PrevLogTerm: 3, Entries: []*raft.Log{{Index: 101, Term: 3, Data: []byte("acked")}}}, &resp)
	return resp, err
}

// A follower that starts again is sent, before its raft runs, the snapshot that it has.
func TestInstallSnapshot_BeforeRaftRuns_KeepsEntries(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		s := newSeamed(t, n)
		defer s.close()
		if resp, err := s.first(); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		s.f.close()
		s.f.open(t, n)
		answer := make(chan error, 1)
		go func() { answer <- s.snapshot() }()
		time.Sleep(100 * time.Millisecond)
		s.f.startRaft(t)
		if err := <-answer; err != nil {
			t.Fatal(err)
		}
		var l raft.Log
		if err := s.f.store.GetLog(101, &l); err != nil {
			t.Errorf("the acknowledged entry: %v; raft counts up to %d", err, s.f.raft.LastIndex())
		}
	})
}

// The leader repeats the first entries behind a snapshot while the follower still writes them.
func TestAppendEntries_RepeatedDuringWrite_IsAccepted(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		s := newSeamed(t, n)
		defer s.close()
		s.f.store.setDelay(1500 * time.Millisecond) // the leader waits for 1 s
		if resp, err := s.first(); err == nil {
			t.Fatalf("answered in time: %+v", resp)
		}
		if resp, err := s.first(); err != nil || !resp.Success {
			t.Errorf("repeated: %+v, %v", resp, err)
		}
	})
}

// slowly delivers a snapshot after a pause.
type slowly struct {
	pause time.Duration
	io.Reader
}

func (s slowly) Read(b []byte) (int, error) {
	time.Sleep(s.pause)
	return s.Reader.Read(b)
}

// A follower reads a snapshot that it does not need, over a slow connection.
func TestInstallSnapshot_KnownAndSlow_HeartbeatsAreAnswered(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		s := newSeamed(t, n)
		defer s.close()
		answer := make(chan error, 1)
		go func() { answer <- s.send(slowly{450 * time.Millisecond, strings.NewReader("state")}) }()
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		var resp raft.AppendEntriesResponse
		err := s.lead.trans.AppendEntries(s.f.id, address(s.f.id), &raft.AppendEntriesRequest{RPCHeader: s.header, Term: 3},
			&resp)
		if took := time.Since(began); err != nil || !resp.Success || took > leaseTimeout {
			t.Errorf("a heartbeat: %+v, %v after %v", resp, err, took)
		}
		if err := <-answer; err != nil {
			t.Error(err)
		}
	})
}
