package forward

import (
	"bufio"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestLeaseCommand_ResultsUnsentOnManyConnections_OnlyTheirCallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = leaseResultBudgetBytes / 8
		result := lease.Result{Claims: []lease.Claim{{Name: strings.Repeat("x", size-1000)}}}
		s := new(Server)
		s.createBudgets()
		var submitted atomic.Int64
		var writers []*frameWriter
		send := func(caller budget.Caller) {
			conn, _ := net.Pipe()
			c := &serverConn{Server: s, ctx: t.Context(), writer: newFrameWriter(conn)}
			writers = append(writers, c.writer)
			p := &replica.Proposal{Caller: caller}
			c.submitLeaseCommand(1, p, size, func() {
				submitted.Add(1)
				p.OnResult(result, nil)
			})
		}
		wantSubmitted := func(want int64) {
			t.Helper()
			synctest.Wait()
			if got := submitted.Load(); got != want {
				t.Errorf("%d commands were submitted, want %d", got, want)
			}
		}
		for range 10 {
			send("greedy")
		}
		wantSubmitted(6)
		send("other")
		wantSubmitted(7)
		for _, w := range writers {
			w.closeWithError(io.EOF)
		}
		wantSubmitted(11)
		if used := s.leaseResultMemory.Used() + s.leaseWaitSlots.Used(); used != 0 {
			t.Errorf("%d bytes and slots are still reserved", used)
		}
	})
}

func TestLeaseCommand_CallerHasTooManyWaiting_IsRejected(t *testing.T) {
	s := &Server{Replica: replica.New(replica.Config{Clock: replica.SystemClock{}, Log: slog.New(slog.DiscardHandler)})}
	s.createBudgets()
	s.leaseResultMemory.ForceReserve("greedy", leaseResultBudgetBytes*3/4)
	s.leaseWaitSlots.ForceReserve("greedy", maxWaitingLeaseCommands*3/4)
	c := &serverConn{Server: s, ctx: t.Context(), writer: newFrameWriter(nil)}
	c.handleCommand(1, prependCaller("greedy", lease.AppendMessage(nil, &lease.Command{Op: lease.OpRenewLease})))
	c.wg.Wait()
	if kind := c.writer.buf[frameHeaderSize-1]; kind != frameOverloaded {
		t.Errorf("got a frame of kind %d, want %d", kind, frameOverloaded)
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
