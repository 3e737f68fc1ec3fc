package rafttransport

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/golden"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// raftRequests has one function for each kind of request that Raft sends to a peer. Each returns the response.
var raftRequests = map[string]func(*Transport, raft.ServerID) (any, error){
	"append": func(t *Transport, to raft.ServerID) (any, error) {
		at, resp := time.Unix(1, 2).UTC(), new(raft.AppendEntriesResponse)
		entries := []*raft.Log{
			{Index: 10, Term: 5, Type: raft.LogCommand, Data: []byte("command"), AppendedAt: at},
			{Index: 11, Term: 5, Type: raft.LogConfiguration, Data: []byte("members"), Extensions: []byte("x"), AppendedAt: at},
		}
		return resp, t.AppendEntries(to, raftAddress(to), &raft.AppendEntriesRequest{RPCHeader: t.RPCHeader(), Term: 5,
			PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 10, Entries: entries}, resp)
	},
	"heartbeat": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.AppendEntriesResponse)
		return resp, t.AppendEntries(to, raftAddress(to), &raft.AppendEntriesRequest{RPCHeader: t.RPCHeader(), Term: 5}, resp)
	},
	"vote": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.RequestVoteResponse)
		return resp, t.RequestVote(to, raftAddress(to), &raft.RequestVoteRequest{RPCHeader: t.RPCHeader(), Term: 5, LastLogIndex: 9,
			LastLogTerm: 4, LeadershipTransfer: true}, resp)
	},
	"prevote": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.RequestPreVoteResponse)
		return resp, t.RequestPreVote(to, raftAddress(to), &raft.RequestPreVoteRequest{RPCHeader: t.RPCHeader(), Term: 5,
			LastLogIndex: 9, LastLogTerm: 4}, resp)
	},
	"liveness": func(t *Transport, to raft.ServerID) (any, error) {
		return t.sendProbe(to, probeRequest{Kind: probeLiveness})
	},
	"disk": func(t *Transport, to raft.ServerID) (any, error) {
		return t.sendProbe(to, probeRequest{Kind: probeDisk, WriteTimeout: time.Second})
	},
	"takeover": func(t *Transport, to raft.ServerID) (any, error) {
		return t.sendProbe(to, probeRequest{Kind: probeTakeover, WriteTimeout: time.Second})
	},
	"transfer": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.TimeoutNowResponse)
		return resp, t.TimeoutNow(to, raftAddress(to), &raft.TimeoutNowRequest{RPCHeader: t.RPCHeader()}, resp)
	},
	"snapshot": func(t *Transport, to raft.ServerID) (any, error) {
		resp, data := new(raft.InstallSnapshotResponse), "a snapshot"
		return resp, t.InstallSnapshot(to, raftAddress(to), &raft.InstallSnapshotRequest{RPCHeader: t.RPCHeader(),
			SnapshotVersion: 1, Term: 5, LastLogIndex: 9, LastLogTerm: 4, Configuration: []byte("members"), ConfigurationIndex: 3,
			Size: int64(len(data))}, resp, bytes.NewReader([]byte(data)))
	},
}

// captureRequests responds to the requests that a node receives, and returns a pointer to the text of the latest one.
func captureRequests(t *testing.T, nd *testNode) *string {
	lastRequest := new(string)
	respond(nd, func(request any) (any, error) {
		*lastRequest = toJSON(t, request)
		return acceptAll(request)
	})
	return lastRequest
}

func toJSON(t *testing.T, message any) string {
	b, err := json.Marshal(message)
	if err != nil {
		t.Error(err)
	}
	return string(b)
}

// sendViaInterceptor sends a request for n2 to the address of n3, where serve handles the connection. It returns the
// response.
func sendViaInterceptor(t *testing.T, n *simnet.Net, caller *testNode, name string, serve func(net.Conn)) string {
	t.Helper()
	caller.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 5})
	caller.trans.cfg.ClusterTime = func(uint64) int64 { return 7 }
	caller.port.Registry().SetEndpoint("id-n2", peer.Endpoint{Address: "n3:5626"})
	l := listenRaw(t, n, "n3")
	var served sync.WaitGroup
	served.Go(func() {
		if c, err := l.Accept(); err == nil {
			serve(c)
		}
	})
	resp, err := raftRequests[name](caller.trans, "id-n2")
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	caller.trans.Close()
	l.Close()
	served.Wait()
	return toJSON(t, resp)
}

// This test replays recorded requests and their hellos, once as the caller and once as the peer. This build must
// interpret them exactly as it interprets the requests that it sends itself.
func TestWireCompat_RecordedRaftRequests_AreUnderstood(t *testing.T) {
	type understood struct{ request, answer string }
	lines, own := []string{}, map[string]understood{}
	for _, name := range slices.Sorted(maps.Keys(raftRequests)) {
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			a, b := newNodePair(t, n)
			lastRequest := captureRequests(t, b)
			var sent, answered bytes.Buffer
			answer := sendViaInterceptor(t, n, a, name, func(near net.Conn) {
				far, err := n.Host("n3").Dial(t.Context(), "n2:5626")
				if err != nil {
					t.Error(err)
					return
				}
				var back sync.WaitGroup
				back.Go(func() {
					_, _ = io.Copy(near, io.TeeReader(far, &answered))
					near.Close()
				})
				_, _ = io.Copy(far, io.TeeReader(near, &sent))
				far.Close()
				back.Wait()
			})
			lines = append(lines, fmt.Sprintf("%s %+q %+q", name, sent.String(), answered.String()))
			own[name] = understood{*lastRequest, answer}
		})
	}
	for _, line := range golden.CheckContainsLines(t, "requests.txt", lines) {
		var name, sent, answered string
		if _, err := fmt.Sscanf(line, "%s %q %q", &name, &sent, &answered); err != nil {
			t.Fatal(err)
		}
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			a, b := newNodePair(t, n)
			lastRequest := captureRequests(t, b)
			c, err := n.Host("n1").Dial(t.Context(), "n2:5626")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			go func() { _, _ = io.Copy(io.Discard, c) }()
			if _, err := io.WriteString(c, sent); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			answer := sendViaInterceptor(t, n, a, name, func(c net.Conn) {
				_, _ = io.WriteString(c, answered)
				_, _ = io.Copy(io.Discard, c)
				c.Close()
			})
			if got := (understood{*lastRequest, answer}); got != own[name] {
				t.Errorf("%s: understood as\n%+v\nwant\n%+v", name, got, own[name])
			}
		})
	}
}
