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

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestFramesArriveWholeAndInOrder(t *testing.T) {
	near, far := net.Pipe()
	w := newFrameWriter(near)
	ended := make(chan struct{})
	go func() { w.run(); close(ended) }()
	payloads := [][]byte{nil, []byte("x"), bytes.Repeat([]byte("long "), 50_000)}
	for i, p := range payloads {
		if err := w.send(uint64(1)<<60+uint64(i), byte(i+1), p); err != nil {
			t.Fatal(err)
		}
	}
	in := bufio.NewReader(far)
	for i, p := range payloads {
		call, kind, got, err := readFrame(in)
		if err != nil || call != uint64(1)<<60+uint64(i) || kind != byte(i+1) || !bytes.Equal(got, p) {
			t.Fatalf("frame %d: call %d kind %d, %d bytes, %v", i, call, kind, len(got), err)
		}
	}
	w.fail(io.EOF)
	<-ended
	if err := w.send(1, 1, nil); !errors.Is(err, io.EOF) {
		t.Errorf("sent after the end: %v", err)
	}
	if _, _, _, err := readFrame(in); err == nil {
		t.Error("the other side was not told")
	}
}

// TestAppendFrame_AnyRelease_SameBytes: messages_test.go compares what the frames contain.
func TestAppendFrame_AnyRelease_SameBytes(t *testing.T) {
	const want = "\x00\x00\x00\x0b" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x05" + "{}"
	if got := appendFrame(nil, 0x102, framePing, []byte("{}")); string(got) != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestFrameThatIsTooLargeOrCutShortIsRefused(t *testing.T) {
	frame := func(size uint32, rest int) *bufio.Reader {
		b := binary.BigEndian.AppendUint32(nil, size)
		return bufio.NewReader(bytes.NewReader(append(b, make([]byte, rest)...)))
	}
	for what, in := range map[string]*bufio.Reader{
		"too large": frame(maxFrame+1, 100), "absurd": frame(1<<32-1, 100), "too small": frame(8, 100), "empty": frame(0, 100),
		"cut short": frame(100, 50), "without a head": frame(100, 3),
	} {
		if _, _, _, err := readFrame(in); err == nil {
			t.Errorf("%s: taken", what)
		}
	}
	if _, _, p, err := readFrame(frame(9, 9)); err != nil || len(p) != 0 {
		t.Errorf("the smallest: %v", err)
	}
}

// A peer that does not read is cut off, and nobody waits for it.
func TestPeerThatDoesNotReadIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		w := newFrameWriter(near)
		go w.run()
		big := make([]byte, maxFrame/2)
		var err error
		for range 2 * maxUnsent / len(big) {
			if err = w.send(1, frameAnswer, big); err != nil {
				break
			}
		}
		if !errors.Is(err, errTooSlow) {
			t.Errorf("sent on and on: %v", err)
		}
		<-w.quit
	})
}

func TestWhatARefusalTellsIsKept(t *testing.T) {
	for kind, nothing := range map[byte]bool{frameNotLeader: true, frameNoQuorum: true, frameNotApplied: true,
		frameOutcomeUnknown: false, 99: false} {
		if got := errors.Is(refusal(kind, []byte("why")), replica.ErrNotApplied); got != nothing {
			t.Errorf("kind %d: nothing happened %v", kind, got)
		}
	}
	if !errors.Is(refusal(frameFull, nil), replica.ErrQueueFull) {
		t.Error("overloaded is lost")
	}
}

// Calls that had left when the connection ended may have happened, whyever it ended.
func TestCallsOfABrokenLinkAreUnknown(t *testing.T) {
	for _, why := range []error{io.EOF, replica.ErrNotLeader, replica.ErrClosing} {
		near, far := net.Pipe()
		l := &Conn{out: newFrameWriter(near), calls: map[uint64]func([]byte, error){}}
		l.wg.Go(l.out.run)
		got := make(chan error, 1)
		if _, err := l.call(frameCommand, nil, func(_ []byte, err error) { got <- err }); err != nil {
			t.Fatal(err)
		}
		l.close(why)
		l.wg.Wait()
		far.Close()
		if err := <-got; err == nil || errors.Is(err, replica.ErrNotApplied) {
			t.Errorf("%v: told as %v", why, err)
		}
		if _, err := l.call(frameCommand, nil, func([]byte, error) { t.Error("called back") }); !errors.Is(err,
			replica.ErrNotApplied) {
			t.Errorf("a call that never left: %v", err)
		}
	}
}

func TestErrorFrame_Refusal_IsTheSameError(t *testing.T) {
	for _, err := range []error{replica.ErrQueueFull, replica.ErrNotLeader, replica.ErrNoQuorum, RefusedError("why"),
		errUnknownRequest} {
		if got := refusal(errorFrame(err)); got != err {
			t.Errorf("%v arrives as %v", err, got)
		}
	}
	const later byte = 200 // a response of a later release
	for _, err := range []error{refusal(errorFrame(errors.New("unknown"))), refusal(later, nil)} {
		if err == nil || errors.Is(err, replica.ErrNotApplied) {
			t.Errorf("an unknown outcome arrives as %v", err)
		}
	}
}

func TestAnswerThatIsTooLargeCostsOnlyItself(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	w := newFrameWriter(near)
	go w.run()
	defer w.fail(io.EOF)
	huge := make([]byte, maxFrame)
	go func() {
		w.send(1, frameAnswer, huge)
		w.send(2, frameAnswer, nil)
	}()
	in := bufio.NewReader(far)
	for i, want := range []byte{frameTooLarge, frameAnswer} {
		call, kind, payload, err := readFrame(in)
		if err != nil || call != uint64(i+1) || kind != want || len(payload) != 0 {
			t.Fatalf("frame %d: call %d, kind %d, %d bytes, %v", i, call, kind, len(payload), err)
		}
	}
}
