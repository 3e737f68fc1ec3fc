package rafttransport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// lengthBytes is the size of the length that precedes each message.
const lengthBytes = 4

func encodeMessage(tb testing.TB, message any) []byte {
	tb.Helper()
	var b bytes.Buffer
	if err := newMessageStream(nil, bufio.NewWriter(&b)).write(message, nil); err != nil {
		tb.Fatal(err)
	}
	return b.Bytes()
}

func withLength(payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...)
}

func streamOf(input ...[]byte) *messageStream {
	return newMessageStream(bufio.NewReader(bytes.NewReader(slices.Concat(input...))), nil)
}

func allocatedBytes(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Any payload is either decoded or reported as malformed, with bounded memory, and leaves the following input unread.
func FuzzReadMessage(f *testing.F) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte("n1")}
	entries := []*raft.Log{{Index: 1, Term: 1, Data: []byte("command"), AppendedAt: time.Unix(1, 2)}}
	for _, message := range []any{
		request{Append: &raft.AppendEntriesRequest{RPCHeader: header, Entries: entries}, ClusterTime: 7},
		request{Snapshot: &raft.InstallSnapshotRequest{RPCHeader: header, Size: 10}},
		request{Vote: &raft.RequestVoteRequest{RPCHeader: header}},
		request{PreVote: &raft.RequestPreVoteRequest{RPCHeader: header}},
		request{TimeoutNow: &raft.TimeoutNowRequest{RPCHeader: header}},
		request{Probe: &probeRequest{Kind: probeDisk, WriteTimeout: time.Second}},
		response{Body: raft.AppendEntriesResponse{RPCHeader: header, Success: true}},
		response{Error: "failed"},
	} {
		f.Add(encodeMessage(f, message)[lengthBytes:])
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, payload []byte) {
		for _, read := range []func(*messageStream) error{
			func(s *messageStream) error { _, err := s.readRequest(); return err },
			func(s *messageStream) error { return s.read(&response{Body: new(raft.AppendEntriesResponse)}) },
		} {
			s := streamOf(withLength(payload), []byte("next"))
			var err error
			if got := allocatedBytes(func() { err = read(s) }); got > uint64(16<<20+1024*len(payload)) {
				t.Errorf("allocated %d bytes for a message of %d", got, len(payload))
			}
			if err != nil && !errors.Is(err, errMalformedMessage) {
				t.Errorf("got %v, want %v", err, errMalformedMessage)
			}
			if rest, _ := s.r.ReadString(0); rest != "next" {
				t.Errorf("the remaining input is %q", rest)
			}
		}
	})
}

func TestReadMessage_Truncated_DoesNotAllocateDeclaredLength(t *testing.T) {
	const declared = 256 << 20
	s := streamOf(binary.BigEndian.AppendUint32(nil, declared))
	var err error
	if got := allocatedBytes(func() { _, err = s.readRequest() }); err == nil || got > declared/2 {
		t.Errorf("allocated %d bytes and returned %v", got, err)
	}
}

// Raft keeps the entries of a request, while the stream reuses its buffer.
func TestReadMessage_NextMessage_DoesNotOverwriteEntries(t *testing.T) {
	newRequest := func(data string) *request {
		return &request{Append: &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: []byte(data)}}}}
	}
	s := streamOf(encodeMessage(t, newRequest("one")), encodeMessage(t, newRequest("two")))
	first, firstErr := s.readRequest()
	_, secondErr := s.readRequest()
	if err := errors.Join(firstErr, secondErr); err != nil || !reflect.DeepEqual(first, newRequest("one")) {
		t.Errorf("got %s, %v", toJSON(t, first), err)
	}
}
