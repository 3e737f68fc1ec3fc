package forward

import (
	"bufio"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

func TestCommandResult_ManyReleasedClaims_IsChargedUntilWritten(t *testing.T) {
	c := &serverConn{Server: new(Server), writer: newFrameWriter(nil)}
	c.Reads = budget.New("reads", 1<<20)
	c.sendCommandResult(1, "a", &lease.Result{
		ReleaseResult: lease.ReleaseResult{ReleasedClaims: []lease.Claim{{Name: strings.Repeat("x", lease.SmallResultBytes)}}},
	}, nil)
	before := c.Reads.Used()
	c.writer.appendResultsLocked(nil)
	if after := c.Reads.Used(); before < lease.SmallResultBytes || after != 0 {
		t.Errorf("%d bytes were charged before the write, and %d after it", before, after)
	}
}

func TestFrameWriter_LargeCommandResult_OvertakesQueriesOfItsCaller(t *testing.T) {
	w := newFrameWriter(nil)
	for id := range uint64(4) {
		w.sendResult("a", resultFrame{id: id, dequeued: func() {}, ofCommand: id == 3})
	}
	in := bufio.NewReader(strings.NewReader(string(w.appendResultsLocked(nil))))
	for _, want := range []uint64{0, 3, 1, 2} {
		if id, _, _, err := readFrame(in); err != nil || id != want {
			t.Errorf("got frame %d, want %d: %v", id, want, err)
		}
	}
}
