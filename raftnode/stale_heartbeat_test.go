package raftnode

import (
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
)

// dialOnlyStreamLayer dials the Raft port of other nodes on behalf of a host. It accepts no connections.
type dialOnlyStreamLayer struct {
	from   *testHost
	closed chan struct{}
}

func (s dialOnlyStreamLayer) Addr() net.Addr { return &net.TCPAddr{} }

func (s dialOnlyStreamLayer) Accept() (net.Conn, error) {
	<-s.closed
	return nil, net.ErrClosed
}

func (s dialOnlyStreamLayer) Close() error {
	close(s.closed)
	return nil
}

func (s dialOnlyStreamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, _, err := s.from.runningNode().peerPort.Dial(timeoutCtx(timeout), peer.KindRaft, string(to))
	return c, err
}

// rawRaftClient sends individual Raft RPCs from one host to another over a persistent connection.
type rawRaftClient struct {
	*raft.NetworkTransport
	t      *testing.T
	header raft.RPCHeader
	target raft.ServerID
}

func newRawRaftClient(t *testing.T, from, to *testHost) rawRaftClient {
	id := []byte(from.runningNode().raftID())
	return rawRaftClient{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: dialOnlyStreamLayer{from, make(chan struct{})},
		MaxPool: 1, Timeout: time.Second, Logger: hclog.NewNullLogger()}), t,
		raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}, raft.ServerID(to.runningNode().raftID())}
}

// sendHeartbeat sends a heartbeat as if from a Raft leader.
func (r rawRaftClient) sendHeartbeat(term uint64, now lease.ClusterTime) {
	r.t.Helper()
	//nolint:staticcheck // SA1019: it carries cluster time
	req := &raft.AppendEntriesRequest{Term: term, Leader: binary.AppendVarint(nil, int64(now)), RPCHeader: r.header}
	if err := r.AppendEntries(r.target, raft.ServerAddress(r.target), req, new(raft.AppendEntriesResponse)); err != nil {
		r.t.Fatal(err)
	}
}

// sendVoteRequest requests a vote with an empty log. The voter rejects it but advances to the given term.
func (r rawRaftClient) sendVoteRequest(term uint64) {
	r.t.Helper()
	req := &raft.RequestVoteRequest{Term: term, RPCHeader: r.header, LeadershipTransfer: true}
	if err := r.RequestVote(r.target, raft.ServerAddress(r.target), req, new(raft.RequestVoteResponse)); err != nil {
		r.t.Fatal(err)
	}
}

// A former Raft leader was suspended and sends its last heartbeat late. Its successor's clock is behind, because all
// nodes were restarted. A node that has restarted again has the successor's log, but has had no contact with the
// successor since.
func TestExpiry_LateHeartbeatOfFormerLeader_IsNotEarly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const ttl = 6 * time.Second
		tc.mustAcquire(tc.leader(), lockCommand("a", "a", time.Hour, 1))
		tc.sleep(4900 * time.Millisecond)
		term, now := tc.leader().runningNode().Status().Term, tc.leader().runningNode().replica.ClusterTime()
		for _, h := range tc.hosts {
			h.kill()
		}
		for _, h := range tc.hosts {
			h.start()
		}
		tc.awaitReady()
		sent := time.Now()
		tc.mustAcquire(tc.leader(), lockCommand("b", "b", ttl, 1))
		old := tc.leader()
		var others []*testHost
		for _, h := range tc.hosts {
			if h != old {
				others = append(others, h)
			}
		}
		tc.isolate(old)
		for _, h := range others {
			h.kill()
		}
		for _, h := range others {
			h.start()
		}
		for i, h := range others {
			tc.eventually(time.Second, "raft runs", func() bool { return h.runningNode().replica.Instance() != nil })
			former := newRawRaftClient(t, others[1-i], h)
			former.sendHeartbeat(term, now)
			former.Close()
		}
		tc.awaitNewLeader(old)
		tc.sleep(2 * ttl)
		if at, ok := tc.expiredAt(leaseIDFor("b")); !ok || at.Sub(sent) < ttl {
			t.Errorf("a lease of %s expired after %s", ttl, at.Sub(sent))
		}
	})
}

// A node that had just restarted was leader for a moment, and its only heartbeat arrives late. By then the next
// leader has sent its first heartbeats but has not initialized its clock. Its followers have already received a later
// time from it than the one in the late heartbeat.
func TestExpiry_LateHeartbeatBeforeNewLeaderIsReady_IsNotEarly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const ttl = 3 * time.Second
		tc.mustAcquire(tc.leader(), lockCommand("a", "a", time.Hour, 1))
		tc.sleep(4900 * time.Millisecond) // so that the last entry is old
		next, other := tc.follower(), tc.leader()
		term := other.runningNode().Status().Term + 1
		former := newRawRaftClient(t, other, next)
		defer former.Close()
		former.sendVoteRequest(term)
		for _, o := range tc.otherHostNames(next) {
			tc.net.Delay(next.name, o, 40*time.Millisecond)
		}
		member := next.runningNode().replica.Instance()
		member.Transport.StartElection()
		tc.eventually(time.Second, "another node is elected", member.InLeaderState)
		tc.sleep(10 * time.Millisecond)
		former.sendHeartbeat(term, 0)
		tc.eventually(time.Second, "it is ready", func() bool { return next.runningNode().replica.ActiveLeaderTerm() != nil })
		sent := time.Now()
		tc.mustAcquire(next, lockCommand("b", "b", ttl, 1))
		next.kill()
		tc.awaitNewLeader(next)
		tc.sleep(4 * ttl)
		if at, ok := tc.expiredAt(leaseIDFor("b")); !ok || at.Sub(sent) < ttl {
			t.Errorf("a lease of %s expired after %s", ttl, at.Sub(sent))
		}
	})
}
