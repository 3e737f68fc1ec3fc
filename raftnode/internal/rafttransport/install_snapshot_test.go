package rafttransport

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

func TestSkipCommitted_DropsCommittedEntries(t *testing.T) {
	request := func(prev uint64, entries ...uint64) *raft.AppendEntriesRequest {
		r := &raft.AppendEntriesRequest{PrevLogEntry: prev, PrevLogTerm: min(prev, 1)}
		for _, i := range entries {
			r.Entries = append(r.Entries, &raft.Log{Index: i})
		}
		return r
	}
	for _, c := range []struct {
		name string
		in   *raft.AppendEntriesRequest
		want *raft.AppendEntriesRequest
	}{
		{"heartbeat", request(0), request(0)},
		{"behind the log", request(11, 12), request(11, 12)},
		{"right behind a snapshot", request(10, 11, 12), request(0, 11, 12)},
		{"partly committed", request(8, 9, 10, 11), request(0, 11)},
		{"all committed", request(5, 6, 7), request(0)},
		{"from the first entry on", request(0, 1, 2, 11), request(0, 11)},
	} {
		before := fmt.Sprintf("%+v", *c.in)
		got := dropCommittedEntries(c.in, 10)
		same := slices.EqualFunc(got.Entries, c.want.Entries, func(a, b *raft.Log) bool { return a.Index == b.Index })
		if got.PrevLogEntry != c.want.PrevLogEntry || got.PrevLogTerm != c.want.PrevLogTerm || !same {
			t.Errorf("%s: %+v", c.name, got)
		}
		if fmt.Sprintf("%+v", *c.in) != before {
			t.Errorf("%s: the request itself has changed", c.name)
		}
	}
}

// fakeFollower responds to the requests of inbox.installSnapshot like a Raft member whose log has been compacted up
// to its last entry.
func fakeFollower(nd *testNode, v *fakeRaftView, installed *[]uint64) {
	nd.trans.BindRaft(v)
	respond(nd, func(cmd any) (any, error) {
		switch req := cmd.(type) {
		case *raft.AppendEntriesRequest:
			return &raft.AppendEntriesResponse{Term: req.Term, Success: req.PrevLogEntry == 0 ||
				req.PrevLogEntry == v.LastIndex()}, nil
		case *raft.InstallSnapshotRequest:
			*installed = append(*installed, req.LastLogIndex)
		}
		return acceptAll(cmd)
	})
}

func TestInstallSnapshot_KnownEntries_AreKept(t *testing.T) {
	for _, c := range []struct {
		name      string
		committed uint64 // also the last index of the log
		index     uint64
		installed bool
	}{
		{"behind the log", 100, 900, true},
		{"the same again", 900, 900, false},
		{"an older one, delivered late", 1000, 900, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				var installed []uint64
				fakeFollower(b, &fakeRaftView{state: raft.Follower, term: 1, last: c.committed}, &installed)
				var resp raft.InstallSnapshotResponse
				req := &raft.InstallSnapshotRequest{Term: 1, Size: 5, LastLogIndex: c.index, LastLogTerm: 1}
				if err := a.trans.InstallSnapshot(b.id, raftAddress(b.id), req, &resp, strings.NewReader("state")); err != nil ||
					!resp.Success {
					t.Fatalf("%+v, %v", resp, err)
				}
				if (len(installed) > 0) != c.installed {
					t.Errorf("installed %v", installed)
				}
			})
		})
	}
}

// A follower receives a snapshot while it has an uncommitted tail beyond that snapshot. Raft deletes the tail on disk
// but keeps counting it in memory, and so rejects all entries after the snapshot.
func TestInstallSnapshot_BelowStaleTail_ReportsStaleRaft(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		lead, f, conf := leaderAndFollower(t, n,
			&raft.Log{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("stale")},
			&raft.Log{Index: 3, Term: 2, Type: raft.LogCommand, Data: []byte("stale")})
		defer lead.close()
		defer f.close()
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(lead.id), Addr: []byte(lead.id)}
		send := func() bool {
			var resp raft.InstallSnapshotResponse
			req := &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: 1, Term: 3, Size: 5, LastLogIndex: 2,
				LastLogTerm:   3,
				Configuration: raft.EncodeConfiguration(conf), ConfigurationIndex: 1}
			if err := lead.trans.InstallSnapshot(f.id, raftAddress(f.id), req, &resp, strings.NewReader("state")); err != nil ||
				!resp.Success {
				t.Fatalf("%+v, %v", resp, err)
			}
			return len(f.stale) > 0
		}
		if !send() {
			t.Fatal("no notification was sent")
		}
		if err := f.raft.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		f.trans.Close()
		f.port.Close()
		f.open(t, n)
		f.startRaft(t)
		var resp raft.AppendEntriesResponse
		req := &raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 2, PrevLogTerm: 3,
			Entries: []*raft.Log{{Index: 3, Term: 3, Type: raft.LogCommand, Data: []byte("true")}}}
		if err := lead.trans.AppendEntries(f.id, raftAddress(f.id), req, &resp); err != nil || !resp.Success {
			t.Errorf("after a restart: %+v, %v", resp, err)
		}
	})
}

// A follower's log ends at the last index of a snapshot, but with a different entry. Raft keeps comparing that entry
// with a candidate's log although the snapshot has replaced it.
func TestInstallSnapshot_ConflictingLastEntry_VotesBySnapshot(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		lead, f, conf := leaderAndFollower(t, n,
			&raft.Log{Index: 2, Term: 2, Type: raft.LogCommand, Data: []byte("stale")})
		defer lead.close()
		defer f.close()
		var installed raft.InstallSnapshotResponse
		req := &raft.InstallSnapshotRequest{RPCHeader: lead.trans.RPCHeader(), SnapshotVersion: 1, Term: 3, Size: 5,
			LastLogIndex: 2, LastLogTerm: 3, Configuration: raft.EncodeConfiguration(conf), ConfigurationIndex: 1}
		if err := lead.trans.InstallSnapshot(f.id, raftAddress(f.id), req, &installed, strings.NewReader("state")); err != nil ||
			!installed.Success {
			t.Fatalf("%+v, %v", installed, err)
		}
		if len(f.stale) > 0 { // a real node restarts raft in this case
			f.close()
			f.open(t, n)
			f.startRaft(t)
		}
		var vote raft.RequestVoteResponse
		ask := &raft.RequestVoteRequest{RPCHeader: lead.trans.RPCHeader(), Term: 4, LastLogIndex: 2, LastLogTerm: 2,
			LeadershipTransfer: true}
		if err := lead.trans.RequestVote(f.id, raftAddress(f.id), ask, &vote); err != nil || vote.Granted {
			t.Errorf("a candidate without the snapshot's last entry: %+v, %v", vote, err)
		}
	})
}
