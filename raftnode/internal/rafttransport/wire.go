package rafttransport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// After the hello, a Raft connection alternates between one request and its response. Each message is a 32-bit big-endian
// length followed by that many bytes of MessagePack. Fields are identified by name, and unknown ones are ignored. The data
// of a snapshot is streamed after its request, and the connection is closed after the response.

const (
	// requestBufferBytes is the size of the buffers for requests and snapshot data, as in raft.NetworkTransport.
	requestBufferBytes = 256 << 10

	// ioStallTimeout is how long one read or write may block while a request or response is being transferred.
	// Raft's main thread reads snapshot data directly from the connection, so without this limit a sender that
	// disappears would block that thread.
	ioStallTimeout = 10 * time.Second
)

var (
	errMalformedMessage = errors.New("malformed Raft message")
	errUnknownRequest   = errors.New("unknown Raft request; the receiver may run an earlier release")
)

// msgpackHandle limits the nesting of a message to well above what any request or response needs.
var msgpackHandle = func() *codec.MsgpackHandle {
	var h codec.MsgpackHandle
	h.MaxDepth = 16
	return &h
}()

// request is one of Raft's requests, or a probe. Exactly one of its pointers is set.
type request struct {
	Append      *raft.AppendEntriesRequest   `codec:",omitempty"`
	ClusterTime int64                        `codec:",omitempty"` // accompanies Append; see Config.ClusterTime
	Snapshot    *raft.InstallSnapshotRequest `codec:",omitempty"`
	Vote        *raft.RequestVoteRequest     `codec:",omitempty"`
	PreVote     *raft.RequestPreVoteRequest  `codec:",omitempty"`
	TimeoutNow  *raft.TimeoutNowRequest      `codec:",omitempty"`
	Probe       *probeRequest                `codec:",omitempty"`
}

// response holds either an error, or the body that belongs to the type of the request.
type response struct {
	Error string `codec:",omitempty"`
	Body  any    `codec:",omitempty"`
}

// err returns the error that the peer has reported, if any.
func (r response) err() error {
	if r.Error == "" {
		return nil
	}
	return errors.New(r.Error)
}

// probeKind is the question that a probe asks.
type probeKind string

const (
	probeLiveness probeKind = "liveness" // see rpcSender.probePeer
	probeDisk     probeKind = "disk"     // passes if the peer can store a vote within WriteTimeout
	probeTakeover probeKind = "takeover" // see Transport.PeerCanTakeOver
)

// probeRequest is a request to which the peer's transport responds without involving raft.
type probeRequest struct {
	Kind         probeKind
	WriteTimeout time.Duration // for probeDisk and probeTakeover
}

type probeResponse struct {
	DeclinesCampaign bool   // for probeLiveness
	CandidateTerm    uint64 // for probeLiveness; 0 unless the peer is a candidate
	Passed           bool   // for probeDisk and probeTakeover
	LastIndex        uint64 // for probeDisk
}

// messageStream reads and writes the messages of one connection. It is not safe for concurrent use, and must not be used
// after an error.
type messageStream struct {
	r       *bufio.Reader
	w       *bufio.Writer
	message bytes.Buffer // the encoding of the current message
	enc     *codec.Encoder
	dec     *codec.Decoder
}

func newMessageStream(r *bufio.Reader, w *bufio.Writer) *messageStream {
	s := &messageStream{r: r, w: w, dec: codec.NewDecoderBytes(nil, msgpackHandle)}
	s.enc = codec.NewEncoder(&s.message, msgpackHandle)
	return s
}

// write sends a message, followed by data unless that is nil.
func (s *messageStream) write(message any, data io.Reader) error {
	s.message.Reset()
	if err := s.enc.Encode(message); err != nil {
		return err
	}
	if err := binary.Write(s.w, binary.BigEndian, uint32(s.message.Len())); err != nil {
		return err
	}
	if _, err := s.message.WriteTo(s.w); err != nil {
		return err
	}
	if data != nil {
		if _, err := io.Copy(s.w, data); err != nil {
			return err
		}
	}
	return s.w.Flush()
}

// read receives a message. It returns the connection's error, or one that wraps errMalformedMessage.
//
// The message is decoded only after all of it has arrived, so memory use depends on the bytes received rather than on the
// lengths that they declare.
func (s *messageStream) read(message any) error {
	var size uint32
	if err := binary.Read(s.r, binary.BigEndian, &size); err != nil {
		return err
	}
	s.message.Reset()
	if _, err := io.CopyN(&s.message, s.r, int64(size)); err != nil {
		return err
	}
	s.dec.ResetBytes(slices.Clip(s.message.Bytes()))
	if err := s.dec.Decode(message); err != nil {
		return fmt.Errorf("%w: %w", errMalformedMessage, err)
	}
	return nil
}

// readRequest is like read, but also validates the request.
func (s *messageStream) readRequest() (*request, error) {
	var req request
	if err := s.read(&req); err != nil {
		return nil, err
	}
	if req.Append != nil && slices.Contains(req.Append.Entries, nil) {
		return nil, fmt.Errorf("%w: a log entry is missing", errMalformedMessage)
	}
	return &req, nil
}
