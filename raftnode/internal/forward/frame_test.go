package forward

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestFrames_RoundTrip_PreservesContentAndOrder(t *testing.T) {
	local, remote := net.Pipe()
	w := newFrameWriter(local)
	done := make(chan struct{})
	go func() { w.run(); close(done) }()
	payloads := [][]byte{nil, []byte("x"), bytes.Repeat([]byte("long "), 50_000)}
	for i, p := range payloads {
		if err := w.send(uint64(1)<<60+uint64(i), byte(i+1), p); err != nil {
			t.Fatal(err)
		}
	}
	in := bufio.NewReader(remote)
	for i, p := range payloads {
		id, kind, got, err := readFrame(in)
		if err != nil || id != uint64(1)<<60+uint64(i) || kind != byte(i+1) || !bytes.Equal(got, p) {
			t.Fatalf("frame %d: call %d kind %d, %d bytes, %v", i, id, kind, len(got), err)
		}
	}
	w.closeWithError(io.EOF)
	<-done
	if err := w.send(1, 1, nil); !errors.Is(err, io.EOF) {
		t.Errorf("send after close returned %v, want io.EOF", err)
	}
	if _, _, _, err := readFrame(in); err == nil {
		t.Error("readFrame on the other side succeeded, want an error")
	}
}

// This test covers the frame header; messages_test.go covers the payloads.
func TestAppendFrame_WireFormat_IsUnchanged(t *testing.T) {
	const want = "\x00\x00\x00\x0b" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x05" + "{}"
	if got := appendFrame(nil, 0x102, framePing, []byte("{}")); string(got) != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestReadFrame_InvalidSizeOrTruncated_IsRejected(t *testing.T) {
	frame := func(size uint32, rest int) *bufio.Reader {
		b := binary.BigEndian.AppendUint32(nil, size)
		return bufio.NewReader(bytes.NewReader(append(b, make([]byte, rest)...)))
	}
	for what, in := range map[string]*bufio.Reader{
		"too large": frame(maxFrameSize+1, 100), "absurd": frame(1<<32-1, 100), "too small": frame(8, 100), "empty": frame(0, 100),
		"cut short": frame(100, 50), "without a head": frame(100, 3),
	} {
		if _, _, _, err := readFrame(in); err == nil {
			t.Errorf("%s: the frame was accepted", what)
		}
	}
	if _, _, p, err := readFrame(frame(9, 9)); err != nil || len(p) != 0 {
		t.Errorf("the smallest valid frame: %v", err)
	}
}

// A peer that does not read is disconnected, and send never blocks on it.
func TestFrameWriter_SlowReader_IsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, remote := net.Pipe()
		defer remote.Close()
		w := newFrameWriter(local)
		go w.run()
		big := make([]byte, maxFrameSize/2)
		var err error
		for range 2 * maxUnsentBytes / len(big) {
			if err = w.send(1, frameOK, big); err != nil {
				break
			}
		}
		if !errors.Is(err, errSlowReader) {
			t.Errorf("send returned %v, want errSlowReader", err)
		}
		<-w.closed
	})
}

func TestErrorFromFrame_PreservesNotApplied(t *testing.T) {
	for kind, notApplied := range map[byte]bool{frameNotLeader: true, frameNoQuorum: true, frameNotApplied: true,
		frameOutcomeUnknown: false, 99: false} {
		if got := errors.Is(errorFromFrame(kind, []byte("message")), replica.ErrNotApplied); got != notApplied {
			t.Errorf("kind %d: nothing happened %v", kind, got)
		}
	}
	if !errors.Is(errorFromFrame(frameOverloaded, nil), replica.ErrQueueFull) {
		t.Error("overloaded is lost")
	}
}

// A request that was sent before the connection closed may have been applied, regardless of why it closed.
func TestConn_Closed_PendingRequestsHaveUnknownOutcome(t *testing.T) {
	for _, cause := range []error{io.EOF, replica.ErrNotLeader, replica.ErrClosing} {
		local, remote := net.Pipe()
		l := &Conn{writer: newFrameWriter(local), pending: map[uint64]func([]byte, error){}}
		l.wg.Go(l.writer.run)
		got := make(chan error, 1)
		if _, err := l.send(frameCommand, nil, func(_ []byte, err error) { got <- err }); err != nil {
			t.Fatal(err)
		}
		l.close(cause)
		l.wg.Wait()
		remote.Close()
		if err := <-got; err == nil || errors.Is(err, replica.ErrNotApplied) {
			t.Errorf("%v: got %v, want an error other than ErrNotApplied", cause, err)
		}
		if _, err := l.send(frameCommand, nil, func([]byte, error) { t.Error("called back") }); !errors.Is(err,
			replica.ErrNotApplied) {
			t.Errorf("a request that was never sent returned %v, want ErrNotApplied", err)
		}
	}
}

func TestErrorFrame_RoundTrip_PreservesError(t *testing.T) {
	for _, err := range []error{replica.ErrQueueFull, replica.ErrNotLeader, replica.ErrNoQuorum, RequestRejectedError("message"),
		errUnknownRequest} {
		if got := errorFromFrame(errorFrame(err)); got != err {
			t.Errorf("%v arrives as %v", err, got)
		}
	}
	const later byte = 200 // a response kind from a later release
	for _, err := range []error{errorFromFrame(errorFrame(errors.New("unknown"))), errorFromFrame(later, nil)} {
		if err == nil || errors.Is(err, replica.ErrNotApplied) {
			t.Errorf("an unknown outcome arrives as %v", err)
		}
	}
}

func TestFrameWriter_OversizedResponse_KeepsConnectionOpen(t *testing.T) {
	local, remote := net.Pipe()
	defer remote.Close()
	w := newFrameWriter(local)
	go w.run()
	defer w.closeWithError(io.EOF)
	huge := make([]byte, maxFrameSize)
	go func() {
		if err := w.send(1, frameOK, huge); err != nil {
			t.Error(err)
		}
		if err := w.send(2, frameOK, nil); err != nil {
			t.Error(err)
		}
	}()
	in := bufio.NewReader(remote)
	for i, want := range []byte{frameTooLarge, frameOK} {
		id, kind, payload, err := readFrame(in)
		if err != nil || id != uint64(i+1) || kind != want || len(payload) != 0 {
			t.Fatalf("frame %d: call %d, kind %d, %d bytes, %v", i, id, kind, len(payload), err)
		}
	}
}

func TestFrameWriter_QueuedResults_AreOvertakenByCommandsAndOtherCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, remote := net.Pipe()
		w := newFrameWriter(local)
		go w.run()
		callers := []budget.Caller{"a", "a", "a", "a", "a", "b"}
		dequeued := make(chan struct{}, len(callers))
		for id, caller := range callers {
			w.sendResult(caller, resultFrame{id: uint64(id), payload: make([]byte, 100<<10), dequeued: func() { dequeued <- struct{}{} }})
			synctest.Wait()
		}
		if err := w.send(10, frameOK, nil); err != nil {
			t.Fatal(err)
		}
		if err := w.send(11, frameOK, nil); err != nil {
			t.Fatal(err)
		}
		in := bufio.NewReader(remote)
		for _, want := range []uint64{0, 10, 11, 1, 5} {
			if id, _, _, err := readFrame(in); err != nil || id != want {
				t.Errorf("got frame %d, want %d: %v", id, want, err)
			}
		}
		w.closeWithError(io.EOF)
		if len(dequeued) != len(callers) {
			t.Errorf("%d of %d results were freed", len(dequeued), len(callers))
		}
	})
}
