package forward

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// frameHead is the size of a frame without its payload. The forwarding protocol sends frames over
// one connection from a sidecar to the Raft leader:
//
//	length uint32 | call uint64 | kind byte | payload
//
// Each request has one response with the same call number. Responses may arrive in any order.
const frameHead = 4 + 8 + 1

// The kinds of frames. All releases use the same numbers, so never change one. A release refuses an
// unknown request with errUnknownRequest, and takes an unknown response for an unknown outcome.
const (
	frameCommand byte = 1 // a lease.Command; the answer is a lease.Result
	frameQuery   byte = 2 // a lease.Query; the answer is a lease.Answer, confirmed by a majority
	frameWatch   byte = 3 // a replica.Watch as JSON; answered when it is outdated
	frameUnwatch byte = 4 // ends the watch with this call number; not answered
	framePing    byte = 5 // a ping as JSON; the answer is a pong
	frameNews    byte = 6 // answered when there is a reason to ping
	frameRemove  byte = 7 // the ID of a member; answered when it is removed
	frameEcho    byte = 8 // any bytes; the answer has the same ones

	frameAnswer         byte = 128 // the payload depends on the request
	frameNotApplied     byte = 129 // nothing happened; the payload says why
	frameOutcomeUnknown byte = 130 // the outcome is unknown; the payload says why
	frameFull           byte = 131 // nothing happened: overloaded
	frameNotLeader      byte = 132 // nothing happened: ask another
	frameNoQuorum       byte = 133 // nothing happened: no majority answered
	frameTooLarge       byte = 134 // the answer exceeds maxFrame; a command was applied
)

// RefusedError is a reason for which a request had no effect. It wraps [replica.ErrNotApplied], and
// equals the same reason after it was sent to another sidecar.
type RefusedError string

func (e RefusedError) Error() string { return string(e) }

func (RefusedError) Unwrap() error { return replica.ErrNotApplied }

// errUnknownRequest refuses a request that the Raft leader cannot decode.
const errUnknownRequest RefusedError = "the Raft leader does not understand this request: upgrade it"

// errorFrame returns the frame that reports an error to the caller. [refusal] is its reverse.
func errorFrame(err error) (kind byte, payload []byte) {
	switch {
	case errors.Is(err, replica.ErrQueueFull):
		return frameFull, nil
	case errors.Is(err, replica.ErrNotLeader):
		return frameNotLeader, nil
	case errors.Is(err, replica.ErrNoQuorum):
		return frameNoQuorum, nil
	case errors.Is(err, replica.ErrNotApplied):
		return frameNotApplied, []byte(err.Error())
	}
	return frameOutcomeUnknown, []byte(err.Error())
}

// refusal returns the error that a response reports; nil for an answer.
func refusal(kind byte, payload []byte) error {
	switch kind {
	case frameAnswer:
		return nil
	case frameNotLeader:
		return replica.ErrNotLeader
	case frameNoQuorum:
		return replica.ErrNoQuorum
	case frameFull:
		return replica.ErrQueueFull
	case frameNotApplied:
		return RefusedError(payload)
	}
	return fmt.Errorf("the Raft leader could not tell: %s", payload)
}

// errTooSlow means that a peer does not read fast enough.
var errTooSlow = errors.New("the peer reads too slowly")

// frameWriter writes frames from one goroutine. Each write contains all waiting frames.
type frameWriter struct {
	conn  net.Conn
	mu    sync.Mutex
	buf   []byte
	err   error
	ready replica.Notifier
	quit  chan struct{} // closed by fail
}

func newFrameWriter(c net.Conn) *frameWriter {
	return &frameWriter{conn: c, ready: replica.NewNotifier(), quit: make(chan struct{})}
}

// send queues a frame and never blocks. It fails the connection if more than maxUnsent bytes wait.
func (w *frameWriter) send(call uint64, kind byte, payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	if frameHead-4+len(payload) > maxFrame {
		kind, payload = frameTooLarge, nil // otherwise the reader would close the connection
	}
	w.buf = appendFrame(w.buf, call, kind, payload)
	if len(w.buf) > maxUnsent {
		w.failLocked(errTooSlow)
		return w.err
	}
	w.ready.Notify()
	return nil
}

func appendFrame(b []byte, call uint64, kind byte, payload []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(frameHead-4+len(payload)))
	b = binary.BigEndian.AppendUint64(b, call)
	return append(append(b, kind), payload...)
}

// fail closes the connection, for the reader too.
func (w *frameWriter) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failLocked(err)
}

func (w *frameWriter) failLocked(err error) {
	if w.err == nil {
		w.err = err
		close(w.quit)
		w.conn.Close()
	}
}

func (w *frameWriter) run() {
	var spare []byte
	for {
		select {
		case <-w.quit:
			return
		case <-w.ready:
		}
		w.mu.Lock()
		out := w.buf
		w.buf = spare[:0]
		w.mu.Unlock()
		if _, err := w.conn.Write(out); err != nil {
			w.fail(err)
			return
		}
		if spare = out; cap(spare) > keepBuffer {
			spare = nil
		}
	}
}

// readFrame reads one frame. The caller owns the payload.
func readFrame(in *bufio.Reader) (call uint64, kind byte, payload []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < 9 || size > maxFrame {
		return 0, 0, nil, fmt.Errorf("invalid frame size: %d bytes", size)
	}
	payload = make([]byte, size-9)
	_, err = io.ReadFull(in, payload)
	return binary.BigEndian.Uint64(head[4:]), head[12], payload, err
}

// toJSON encodes a request that has only strings and numbers, so it cannot fail.
func toJSON(v any) []byte {
	b, _ := json.Marshal(v)
	return b
}

// idleTimeoutConn is a connection whose reads fail after [idleTimeout] without a byte. Each
// read has its own timeout, so a busy connection never fails.
type idleTimeoutConn struct{ net.Conn }

func (c idleTimeoutConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}
