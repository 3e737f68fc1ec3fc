package rafttransport

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// sendEntryOnce makes one attempt to send an entry of the given size.
func sendEntryOnce(from, to *testNode, size int) error {
	req := newAppendRequest(1)
	req.Entries[0].Data = make([]byte, size)
	return from.trans.sendAppendEntries(to.id, raftAddress(to.id), req, new(raft.AppendEntriesResponse))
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
