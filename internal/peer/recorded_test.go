package peer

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

	"github.com/sidelock/sidelock/test/support/golden"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// requests are all that Raft asks a peer. Each returns the answer.
var requests = map[string]func(*Transport, raft.ServerID) (any, error){
	"append": func(t *Transport, to raft.ServerID) (any, error) {
		at, resp := time.Unix(1, 2).UTC(), new(raft.AppendEntriesResponse)
		entries := []*raft.Log{
			{Index: 10, Term: 5, Type: raft.LogCommand, Data: []byte("command"), AppendedAt: at},
			{Index: 11, Term: 5, Type: raft.LogConfiguration, Data: []byte("members"), Extensions: []byte("x"), AppendedAt: at},
		}
		return resp, t.AppendEntries(to, address(to), &raft.AppendEntriesRequest{RPCHeader: t.Header(), Term: 5,
			PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 10, Entries: entries}, resp)
	},
	"heartbeat": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.AppendEntriesResponse)
		return resp, t.AppendEntries(to, address(to), &raft.AppendEntriesRequest{RPCHeader: t.Header(), Term: 5}, resp)
	},
	"vote": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.RequestVoteResponse)
		return resp, t.RequestVote(to, address(to), &raft.RequestVoteRequest{RPCHeader: t.Header(), Term: 5, LastLogIndex: 9,
			LastLogTerm: 4, LeadershipTransfer: true}, resp)
	},
	"prevote": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.RequestPreVoteResponse)
		return resp, t.RequestPreVote(to, address(to), &raft.RequestPreVoteRequest{RPCHeader: t.Header(), Term: 5,
			LastLogIndex: 9, LastLogTerm: 4}, resp)
	},
	"transfer": func(t *Transport, to raft.ServerID) (any, error) {
		resp := new(raft.TimeoutNowResponse)
		return resp, t.TimeoutNow(to, address(to), &raft.TimeoutNowRequest{RPCHeader: t.Header()}, resp)
	},
	"snapshot": func(t *Transport, to raft.ServerID) (any, error) {
		resp, data := new(raft.InstallSnapshotResponse), "a snapshot"
		return resp, t.InstallSnapshot(to, address(to), &raft.InstallSnapshotRequest{RPCHeader: t.Header(),
			SnapshotVersion: 1, Term: 5, LastLogIndex: 9, LastLogTerm: 4, Configuration: []byte("members"), ConfigurationIndex: 3,
			Size: int64(len(data))}, resp, bytes.NewReader([]byte(data)))
	},
}

// hear answers the requests to a node, and returns where the last one will be.
func hear(t *testing.T, nd *node) *string {
	heard := new(string)
	respond(nd, func(request any) (any, error) {
		*heard = toText(t, request)
		return yes(request)
	})
	return heard
}

func toText(t *testing.T, message any) string {
	b, err := json.Marshal(message)
	if err != nil {
		t.Error(err)
	}
	return string(b)
}

// ask makes a request to n2, but finds it at n3, where serve takes the connection. It returns the answer.
func ask(t *testing.T, n *simnet.Net, caller *node, name string, serve func(net.Conn)) string {
	t.Helper()
	caller.trans.Bind(&view{state: raft.Leader, term: 5})
	caller.port.Book().Learn("id-n2", Entry{Address: "n3:5626"})
	l := listen(t, n, "n3")
	var served sync.WaitGroup
	served.Go(func() {
		if c, err := l.Accept(); err == nil {
			serve(c)
		}
	})
	answer, err := requests[name](caller.trans, "id-n2")
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	caller.trans.Close()
	l.Close()
	served.Wait()
	return toText(t, answer)
}

// TestRecorded_RequestsOfRaft_AreUnderstood repeats recorded requests with their hellos, once as the caller and
// once as its peer. This build must understand them like its own.
func TestRecorded_RequestsOfRaft_AreUnderstood(t *testing.T) {
	type understood struct{ request, answer string }
	lines, own := []string{}, map[string]understood{}
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		bubble(t, func(t *testing.T, n *simnet.Net) {
			a, b := pairOf(t, n)
			heard := hear(t, b)
			var sent, answered bytes.Buffer
			answer := ask(t, n, a, name, func(near net.Conn) {
				far, err := n.Host("n3").Dial(t.Context(), "n2:5626")
				if err != nil {
					t.Error(err)
					return
				}
				var back sync.WaitGroup
				back.Go(func() {
					io.Copy(near, io.TeeReader(far, &answered))
					near.Close()
				})
				io.Copy(far, io.TeeReader(near, &sent))
				far.Close()
				back.Wait()
			})
			lines = append(lines, fmt.Sprintf("%s %+q %+q", name, sent.String(), answered.String()))
			own[name] = understood{*heard, answer}
		})
	}
	for _, line := range golden.Lines(t, "requests.txt", lines) {
		var name, sent, answered string
		if _, err := fmt.Sscanf(line, "%s %q %q", &name, &sent, &answered); err != nil {
			t.Fatal(err)
		}
		bubble(t, func(t *testing.T, n *simnet.Net) {
			a, b := pairOf(t, n)
			heard := hear(t, b)
			c, err := n.Host("n1").Dial(t.Context(), "n2:5626")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			go io.Copy(io.Discard, c)
			io.WriteString(c, sent)
			synctest.Wait()
			answer := ask(t, n, a, name, func(c net.Conn) {
				io.WriteString(c, answered)
				io.Copy(io.Discard, c)
				c.Close()
			})
			if got := (understood{*heard, answer}); got != own[name] {
				t.Errorf("%s: understood as\n%+v\nwant\n%+v", name, got, own[name])
			}
		})
	}
}
