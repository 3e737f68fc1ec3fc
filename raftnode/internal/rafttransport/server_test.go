package rafttransport

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

func TestServeConn_UnusableConnection_IsClosed(t *testing.T) {
	probe := encodeMessage(t, request{Probe: &probeRequest{Kind: probeLiveness}})
	snapshot := encodeMessage(t, request{Snapshot: &raft.InstallSnapshotRequest{Size: 4}})
	for name, test := range map[string]struct {
		input     []byte
		responses int // the number that the peer reads
		after     time.Duration
	}{
		"idle":                  {probe, 1, inboundIdleTimeout},
		"request stalls":        {probe[:1], 0, ioStallTimeout},
		"second request stalls": {slices.Concat(probe, probe[:1]), 1, ioStallTimeout},
		"response is not read":  {probe, 0, ioStallTimeout},
		"snapshot stalls":       {snapshot, 1, ioStallTimeout},
		"snapshot is complete":  {slices.Concat(snapshot, []byte("data")), 1, 0},
		"not a request":         {encodeMessage(t, "text"), 0, 0},
		"entry is missing":      {encodeMessage(t, request{Append: &raft.AppendEntriesRequest{Entries: []*raft.Log{nil}}}), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				respond(b, acceptAll)
				local, remote := net.Pipe()
				defer local.Close()
				go func() {
					_, _ = remote.Write(test.input)
					for range test.responses {
						_, _ = remote.Read(make([]byte, 4096))
					}
				}()
				var hello peer.Hello
				hello.NodeID = string(a.id)
				start := time.Now()
				b.trans.serveConn(local, hello)
				if got := time.Since(start); got != test.after {
					t.Errorf("closed after %v, want %v", got, test.after)
				}
			})
		})
	}
}

func TestServeConn_UnknownRequest_FailsAndKeepsConnection(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		for _, req := range []*request{{}, {Probe: &probeRequest{Kind: "future"}}} {
			err := a.trans.call(b.id, mainLane, req, nil, new(probeResponse))
			synctest.Wait()
			if connected := b.trans.isConnected(a.id); err == nil || err.Error() != errUnknownRequest.Error() || !connected {
				t.Errorf("%s: got %v, connected: %v", toJSON(t, req), err, connected)
			}
		}
	})
}
