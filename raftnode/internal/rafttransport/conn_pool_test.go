package rafttransport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// sendEntryOnce makes one attempt to send an entry of the given size.
func sendEntryOnce(from, to *testNode, size int) error {
	req := newAppendRequest(1)
	req.Entries[0].Data = make([]byte, size)
	return from.trans.sendAppendEntries(to.id, mainLane, req, new(raft.AppendEntriesResponse))
}

// sendSnapshotOnce makes one attempt to send a snapshot of the given size.
func sendSnapshotOnce(from, to *testNode, size int) error {
	return from.trans.InstallSnapshot(to.id, raftAddress(to.id), &raft.InstallSnapshotRequest{Size: int64(size), LastLogIndex: 1},
		new(raft.InstallSnapshotResponse), io.LimitReader(zeroReader{}, int64(size)))
}

// If every attempt had the same timeout, each would end just before its response, and the peer would never catch up.
func TestTransport_LinkBelowMinBandwidth_LargeRequestsSucceed(t *testing.T) {
	for name, send := range map[string]func(from, to *testNode, size int) error{"entry": sendEntryOnce, "snapshot": sendSnapshotOnce} {
		for _, rate := range []int{MinBandwidth / 2, MinBandwidth / 4} {
			t.Run(fmt.Sprint(name, "/", rate), func(t *testing.T) {
				runSimulated(t, func(t *testing.T, n *simnet.Net) {
					n.LimitBandwidth("n1", "n2", rate)
					a, b := newNodePair(t, n)
					respond(b, acceptAll)
					for begin := time.Now(); send(a, b, MaxAppendBytes) != nil; time.Sleep(MaxRetryBackoff) {
						if time.Since(begin) > time.Minute {
							t.Fatal("every attempt failed for a minute")
						}
					}
					for range 3 {
						if err := send(a, b, largeRequestBytes); err != nil { // must not reset the backoff
							t.Fatal(err)
						}
						if err := send(a, b, MaxAppendBytes); err != nil {
							t.Fatalf("a later request failed again: %v", err)
						}
					}
				})
			})
		}
	}
}

func TestTransport_LargeRequestsTimeOut_TimeoutGrowsUntilLinkRecovers(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		var log strings.Builder
		a.close()
		a.configure = func(c *Config) { c.Log = hclog.New(&hclog.LoggerOptions{Output: &log}) }
		a.open(t, n)
		respond(b, acceptAll)
		const small, large = 5000, MinBandwidth
		wantTimeouts := func(size int, seconds ...time.Duration) {
			t.Helper()
			n.LimitMTU(a.host, b.host, 1400)
			defer n.HealAll()
			for _, want := range seconds {
				begin := time.Now()
				err := sendEntryOnce(a, b, size)
				if took := time.Since(begin).Round(time.Second); err == nil || took != want*time.Second {
					t.Errorf("%d bytes: got %v after %v, want a timeout after %v", size, err, took, want*time.Second)
				}
			}
		}
		wantTimeouts(small, 1, 1)
		wantTimeouts(large, 2, 3, 4, 6, 10, 10)
		wantTimeouts(small, 1)
		if err := sendEntryOnce(a, b, large); err != nil {
			t.Fatal(err)
		}
		wantTimeouts(large, 2)

		a.close()
		if got := strings.Count(log.String(), "check the bandwidth"); got != 5 {
			t.Errorf("got %d warnings, want one for each of the 5 repeated timeouts:\n%s", got, &log)
		}
	})
}

// Each write gets extra time in proportion to its own size, not to that of the whole request.
func TestPooledConn_WriteBlocksAfterBackoff_TimeoutIsExtended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, remote := net.Pipe()
		defer remote.Close()
		pool := new(connPool)
		pool.backoff.Store(4)
		conn := newPooledConn(local, pool, new(Config))
		defer local.Close()
		data := make([]byte, MinBandwidth)
		go func() { _, _ = io.CopyN(io.Discard, remote, int64(len(data))) }() // reads only the first write
		if _, err := conn.Write(data); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		_, err := conn.Write(data)
		if took, want := time.Since(begin), ioStallTimeout+4*time.Second; !errors.Is(err, os.ErrDeadlineExceeded) || took != want {
			t.Errorf("got %v after %v, want a timeout after %v", err, took, want)
		}
	})
}

func TestTransport_SnapshotExceedsSendBuffer_ExtraTimeoutIsCapped(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		n.LimitMTU(a.host, b.host, 1400)
		const size = 2 * maxBufferedBytes // fits in simnet's send buffer, so no write blocks
		base := a.trans.cfg.IOTimeout + transferTime(size)
		for _, want := range []time.Duration{base, base + transferTime(maxBufferedBytes)} {
			begin := time.Now()
			err := sendSnapshotOnce(a, b, size)
			if took := time.Since(begin); err == nil || (took-want).Abs() > time.Second {
				t.Errorf("got %v after %v, want a timeout after %v", err, took, want)
			}
		}
	})
}

func TestCancelRequests_PeerAlreadyConnected_IsStillServed(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(a, acceptAll)
		respond(b, acceptAll)
		if err := errors.Join(sendEntryOnce(a, b, 1), sendEntryOnce(b, a, 1)); err != nil {
			t.Fatal(err)
		}
		a.trans.CancelRequests()
		synctest.Wait()
		if sendEntryOnce(a, b, 1) == nil {
			t.Error("the node's own request succeeded")
		}
		if err := sendEntryOnce(b, a, 1); err != nil {
			t.Errorf("the peer's request failed: %v", err)
		}
	})
}

func TestCancelRequests_DuringHandshake_CancelsDial(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		n.Pause(b.host, 5*time.Second)
		const cancelAfter = 10 * time.Millisecond
		time.AfterFunc(cancelAfter, a.trans.CancelRequests)
		begin := time.Now()
		err := sendEntryOnce(a, b, 1)
		if took := time.Since(begin); err == nil || took != cancelAfter {
			t.Errorf("got %v after %v, want an error after %v", err, took, cancelAfter)
		}
	})
}

func TestCancelRequests_OnLeader_FollowerDetectsExit(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		leader, follower := newNodePair(t, n)
		follower.trans.BindRaft(followerView{&fakeRaftView{peerRemoved: true}})
		respond(follower, acceptAll)
		if err := sendEntryOnce(leader, follower, 1); err != nil {
			t.Fatal(err)
		}
		leader.trans.CancelRequests()
		time.Sleep(5 * time.Millisecond) // the follower dials while raft shuts down
		leader.close()
		time.Sleep(100 * time.Millisecond)
		if !follower.trans.LeaderDown() {
			t.Error("the follower did not detect the leader's exit")
		}
	})
}

func TestConnPool_ResponseIsLate_IsNotTakenForNextResponse(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, func(req any) (any, error) {
			term := req.(*raft.RequestVoteRequest).Term
			if term == 2 {
				time.Sleep(a.trans.cfg.IOTimeout * 3 / 2)
			}
			return &raft.RequestVoteResponse{Term: term}, nil
		})
		for term := uint64(1); term <= 3; term++ {
			var resp raft.RequestVoteResponse
			err := a.trans.RequestVote(b.id, "", &raft.RequestVoteRequest{Term: term}, &resp)
			if (err != nil) != (term == 2) || err == nil && resp.Term != term {
				t.Errorf("request %d got response %d and error %v", term, resp.Term, err)
			}
		}
	})
}

func TestConnPool_AfterBurst_LimitsIdleConnections(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		for range 2 * maxIdleConnsPerPool {
			go func() { _, _ = a.requestPreVote(b, 1) }()
		}
		synctest.Wait()
		b.grantVotes(0)
		time.Sleep(time.Second)
		b.trans.mu.Lock()
		defer b.trans.mu.Unlock()
		if got := b.trans.inbound[a.id].conns; got != maxIdleConnsPerPool {
			t.Errorf("%d connections are open, want %d", got, maxIdleConnsPerPool)
		}
	})
}
