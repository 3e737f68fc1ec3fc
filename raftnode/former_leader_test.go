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

// rawStream dials the Raft port of other nodes for a host. It accepts no connections.
type rawStream struct {
	from   *host
	closed chan struct{}
}

func (s rawStream) Addr() net.Addr { return &net.TCPAddr{} }

func (s rawStream) Accept() (net.Conn, error) {
	<-s.closed
	return nil, net.ErrClosed
}

func (s rawStream) Close() error {
	close(s.closed)
	return nil
}

func (s rawStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, _, err := s.from.up().port.Dial(within(timeout), peer.KindRaft, string(to))
	return c, err
}

// rawRaft sends single requests of Raft from one host to another. It keeps its connection.
type rawRaft struct {
	*raft.NetworkTransport
	t      *testing.T
	header raft.RPCHeader
	target raft.ServerID
}

func newRawRaft(t *testing.T, from, to *host) rawRaft {
	id := []byte(from.up().raftID())
	return rawRaft{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: rawStream{from, make(chan struct{})},
		MaxPool: 1, Timeout: time.Second, Logger: hclog.NewNullLogger()}), t,
		raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}, raft.ServerID(to.up().raftID())}
}

// heartbeat sends the heartbeat of a Raft leader.
func (r rawRaft) heartbeat(term uint64, now lease.Time) {
	r.t.Helper()
	//nolint:staticcheck // SA1019: it carries cluster time
	req := &raft.AppendEntriesRequest{Term: term, Leader: binary.AppendVarint(nil, int64(now)), RPCHeader: r.header}
	if err := r.AppendEntries(r.target, raft.ServerAddress(r.target), req, new(raft.AppendEntriesResponse)); err != nil {
		r.t.Fatal(err)
	}
}

// askVote asks for a vote with an empty log. It is refused, but the voter enters the term.
func (r rawRaft) askVote(term uint64) {
	r.t.Helper()
	req := &raft.RequestVoteRequest{Term: term, RPCHeader: r.header, LeadershipTransfer: true}
	if err := r.RequestVote(r.target, raft.ServerAddress(r.target), req, new(raft.RequestVoteResponse)); err != nil {
		r.t.Fatal(err)
	}
}

// A former Raft leader was suspended, and sends its last heartbeat late. The clock of its successor
// is behind, because all nodes were restarted. A node that has restarted again has not heard that
// successor yet, but has its log.
func TestExpiry_LateHeartbeatOfFormerLeader_IsNotEarly(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		const ttl = 6 * time.Second
		w.mustHold(w.leader(), lockCommand("a", "a", time.Hour, 1))
		w.sleep(4900 * time.Millisecond)
		term, now := w.leader().up().Status().Term, w.leader().up().replica.ClusterTime()
		for _, h := range w.hosts {
			h.kill()
		}
		for _, h := range w.hosts {
			h.start()
		}
		w.ready()
		sent := time.Now()
		w.mustHold(w.leader(), lockCommand("b", "b", ttl, 1))
		old := w.leader()
		var others []*host
		for _, h := range w.hosts {
			if h != old {
				others = append(others, h)
			}
		}
		w.isolate(old)
		for _, h := range others {
			h.kill()
		}
		for _, h := range others {
			h.start()
		}
		for i, h := range others {
			w.eventually(time.Second, "raft runs", func() bool { return h.up().replica.Member() != nil })
			former := newRawRaft(t, others[1-i], h)
			former.heartbeat(term, now)
			former.Close()
		}
		w.newLeader(old)
		w.sleep(2 * ttl)
		if at, ok := w.expiredAt(leaseOf("b")); !ok || at.Sub(sent) < ttl {
			t.Errorf("a lease of %s expired after %s", ttl, at.Sub(sent))
		}
	})
}

// A node that had just restarted led for a moment, and its only heartbeat arrives late: the next
// leader has sent its own first heartbeats, and has no clock yet. Its followers have heard a later
// time from it than that of the late heartbeat.
func TestExpiry_LateHeartbeatBeforeNewLeaderIsReady_IsNotEarly(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		const ttl = 3 * time.Second
		w.mustHold(w.leader(), lockCommand("a", "a", time.Hour, 1))
		w.sleep(4900 * time.Millisecond) // so that the last entry is old
		next, other := w.follower(), w.leader()
		term := other.up().Status().Term + 1
		former := newRawRaft(t, other, next)
		defer former.Close()
		former.askVote(term)
		for _, o := range w.others(next) {
			w.net.Delay(next.name, o, 40*time.Millisecond)
		}
		member := next.up().replica.Member()
		member.Transport.Campaign()
		w.eventually(time.Second, "another node is elected", member.IsRaftLeader)
		w.sleep(10 * time.Millisecond)
		former.heartbeat(term, 0)
		w.eventually(time.Second, "it is ready", func() bool { return next.up().replica.Leading() != nil })
		sent := time.Now()
		w.mustHold(next, lockCommand("b", "b", ttl, 1))
		next.kill()
		w.newLeader(next)
		w.sleep(4 * ttl)
		if at, ok := w.expiredAt(leaseOf("b")); !ok || at.Sub(sent) < ttl {
			t.Errorf("a lease of %s expired after %s", ttl, at.Sub(sent))
		}
	})
}
