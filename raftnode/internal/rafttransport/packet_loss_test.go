package rafttransport

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestLossyVotersInQuorum(t *testing.T) {
	// Each character is 200 ms: a timely response (.), one that a loss delayed (x), or none (-). All end at the same time.
	var (
		good  = strings.Repeat(".", 100)
		lossy = strings.Repeat("..x", 20)
		down  = strings.Repeat("-", 100)
	)
	for _, tt := range []struct {
		name      string
		followers []string // b, c and so on
		want      string
	}{
		{"no loss", []string{good, good}, "[]"},
		{"single voter", nil, "[]"},
		{"lossy leader", []string{lossy, lossy}, "[b c]"},
		{"one lossy follower", []string{good, lossy}, "[]"},
		{"one dead follower", []string{good, down}, "[]"},
		{"all followers dead", []string{lossy + down, down}, "[]"},
		{"one lossy and one dead follower", []string{lossy, good + down}, "[b]"},
		{"one lossy follower while the other restarts", []string{lossy, good + down[:25]}, "[]"},
		{"two voters", []string{lossy}, "[b]"},
		{"two of five lossy", []string{lossy, lossy, good, good}, "[]"},
		{"three of five lossy", []string{lossy, lossy, good, lossy}, "[b c e]"},
		{"half of four lossy", []string{good, lossy, lossy}, "[c d]"},
		{"brief outage", []string{good + "-----x", good + "-----x"}, "[]"},
		{"first heartbeats of a term", []string{"xxxxx", "xxxxx"}, "[]"},
		{"just enough losses", []string{"xxxxxx" + good[:58], "xxxxxx"}, "[b c]"},
		{"rare losses", []string{strings.Repeat("x"+good[:12], 20), lossy}, "[]"},
		{"loss has ended", []string{lossy + good[:64], lossy + good[:64]}, "[]"},
		{"reelected at once", []string{"xxx" + down[:20] + "xxx", "xxx" + down[:20] + "xxx"}, "[b c]"},
		{"reelected much later", []string{lossy + down + "x", lossy + down + "x"}, "[]"},
	} {
		now := time.Now()
		voters := []raft.ServerID{"a"}
		links := map[raft.ServerID]linkHistory{"non-voter": {lastResponse: now}}
		for i, responses := range tt.followers {
			id := raft.ServerID(rune('b' + i))
			voters = append(voters, id)
			for j, r := range responses {
				if r != '-' {
					age := time.Duration(len(responses)-1-j) * 200 * time.Millisecond
					links[id] = links[id].withResponse(now.Add(-age), r == 'x')
				}
			}
		}
		if got := fmt.Sprint(lossyVotersInQuorum("a", voters, links, now)); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestRequestLossDetector_BlamesHeartbeatOnlyForItsOwnRetransmission(t *testing.T) {
	const fast, slow = time.Millisecond, time.Second
	heartbeat, entries := &request{Append: &raft.AppendEntriesRequest{Term: 1}}, &request{Append: newAppendRequest(1)}
	count, reads := uint32(1), 0 // the handshake had a retransmission
	d := requestLossDetector{count: func() (uint32, bool) { reads++; return count, true }}
	for _, step := range []struct {
		name    string
		req     *request
		took    time.Duration
		resent  uint32
		delayed bool
		reads   int
	}{
		{"first heartbeat, to a busy peer", heartbeat, slow, 0, false, 2},
		{"idle heartbeat", heartbeat, fast, 0, false, 0},
		{"entries with a tail loss probe", entries, fast, 1, false, 0},
		{"next heartbeat, to a busy peer", heartbeat, slow, 0, false, 2},
		{"lost heartbeat", heartbeat, slow, 1, true, 1},
		{"heartbeat to a busy peer after a loss", heartbeat, slow, 0, false, 1},
		{"lost entries", entries, slow, 1, false, 0},
		{"lost heartbeat after entries", heartbeat, slow, 1, true, 2},
	} {
		reads = 0
		d.beforeRequest(step.req)
		count += step.resent
		if got := d.wasDelayed(step.took); got != step.delayed || reads != step.reads {
			t.Errorf("%s: got %v with %d system calls, want %v with %d", step.name, got, reads, step.delayed, step.reads)
		}
	}
}
