package raftnode

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/clusterview"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
)

// dialForwardServer returns an unbuffered connection to s.
func dialForwardServer(s *forward.Server) net.Conn {
	local, remote := net.Pipe()
	go s.Serve(timeoutCtx(time.Minute), remote, peer.Hello{Identity: peer.Identity{NodeID: "proxy"}})
	return local
}

// forwardQueries sends a query count times, without reading the results.
func forwardQueries(conn net.Conn, caller string, q lease.Query, count int) {
	const frameQuery, term = 2, 0
	requestID := make([]byte, 8)
	body := slices.Concat(requestID, []byte{frameQuery, term, byte(len(caller))}, []byte(caller), lease.AppendMessage(nil, &q))
	frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	_, _ = conn.Write(slices.Repeat(frame, count)) // if it fails, so does the next read
}

func TestBackpressure_ForwardedQueries_AreChargedToTheirCaller(t *testing.T) {
	const frameOK, frameOverloaded = 128, 131
	for name, test := range map[string]struct {
		query lease.Query
		count int
	}{
		"slots":  {lease.Query{Type: lease.QueryBarrier}, 8192},
		"memory": {lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "v", WithLockValues: true}, 20},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, func(tc *testCluster) {
				leader := tc.leader().runningNode()
				write := lease.Command{Op: lease.OpStoreLockValue, Name: "v",
					NewLockValue: &lease.LockValueWrite{Data: strings.Repeat("v", lease.MaxLockValueBytes)}}
				if _, err := leader.Do(timeoutCtx(time.Minute), write); err != nil {
					t.Error(err)
				}
				self := &clusterview.Self{ClusterName: func() string { return "" }}
				s := &forward.Server{Replica: leader.replica, Peers: clusterview.NewTable(self, peer.NewRegistry(nil), time.Second)}
				wantResponse := func(caller string, kind byte) {
					conn := dialForwardServer(s)
					defer conn.Close()
					forwardQueries(conn, caller, test.query, 1)
					var header [13]byte
					if _, err := io.ReadFull(conn, header[:]); err != nil || header[12] != kind {
						t.Errorf("%s: got frame kind %d and error %v, want kind %d", caller, header[12], err, kind)
					}
				}
				stalled := dialForwardServer(s)
				forwardQueries(stalled, "greedy", test.query, 1) // its result blocks the server's writer
				tc.sleep(100 * time.Millisecond)
				forwardQueries(stalled, "greedy", test.query, test.count)
				tc.sleep(100 * time.Millisecond)
				wantResponse("modest", frameOK)
				wantResponse("greedy", frameOverloaded)
				stalled.Close()
				tc.sleep(100 * time.Millisecond)
				wantResponse("greedy", frameOK)
			})
		})
	}
}
