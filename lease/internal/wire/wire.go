// Package wire encodes and decodes numbered fields in the wire format of Protocol Buffers
// (https://protobuf.dev/programming-guides/encoding/). Each type lists its fields in one method, which serves both
// directions:
//
//	func (h *Holder) fields(c *wire.Codec) {
//		wire.String(c, 1, &h.Owner)
//		wire.Uint(c, 2, &h.Token)
//		wire.List(c, 3, &h.Metadata, func(p *MetadataPair) { p.fields(c) })
//	}
//
// The numbers must ascend, and the number of a deleted field must not be reused. Nested values are described by closures
// because passing the Codec to a function value would move it to the heap, at one allocation per decoded row.
//
// The format is stricter than protobuf's, so that each value has exactly one encoding: fields are in order, zero values
// are omitted, and varints are as short as possible. An unknown field is an error.
package wire

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// The errors that decoding reports. Package lease exports and documents them.
var (
	ErrCorrupt      = errors.New("corrupt data")
	ErrNewerVersion = errors.New("written by a newer version of sidelock; upgrade this node")
)

// Number identifies a field within its type. The tags of numbers 1 to 15 take one byte, and those up to 2047 take two.
type Number = protowire.Number

// Codec is an encoder or a decoder. The zero value is an encoder. A Codec is not safe for concurrent use.
//
// An encoder appends to Out and never modifies the value. A decoder sets only the fields that are present, so it must
// be given a zero value. It ignores all input after the first error, so callers need to check for an error only once.
type Codec struct {
	Out          []byte
	CloneStrings bool // decoded strings do not share memory with the input

	decoding bool
	in       string // the unread part of the innermost message
	tag      uint64 // the varint at the start of in, or 0 if there is none
	tagSize  int
	previous Number // the last field that was decoded in the innermost message
	err      error
}

// NewDecoder returns a decoder that reads from in.
func NewDecoder(in string) (c Codec) {
	c.decoding = true
	c.setInput(in)
	return c
}

// Decoding reports whether c is a decoder.
func (c *Codec) Decoding() bool { return c.decoding }

// Reset empties an encoder and keeps its buffer.
func (c *Codec) Reset() { c.Out = c.Out[:0] }

// Rest returns the input that has not been read.
func (c *Codec) Rest() string { return c.in }

// Err returns the first error.
func (c *Codec) Err() error { return c.err }

// Fail stops decoding. It records err unless there has been an earlier error.
func (c *Codec) Fail(err error) {
	if c.err == nil {
		c.err = err
	}
	c.in, c.tag = "", 0
}

// End follows the last field of a message. A decoder fails with [ErrNewerVersion] if an unknown field remains, and with
// [ErrCorrupt] if anything else does. [Struct], [Pointer] and [List] call End for nested messages.
func (c *Codec) End() {
	c.nextReleaseField()
	if c.in != "" {
		c.rejectRest()
	}
}

func (c *Codec) rejectRest() {
	if n, _ := protowire.DecodeTag(c.tag); n > c.previous && len(c.in) > c.tagSize {
		c.Fail(fmt.Errorf("unknown field %d: %w", n, ErrNewerVersion))
		return
	}
	c.Fail(ErrCorrupt)
}

// Finish calls [Codec.End] and returns the first error, prefixed with what was being decoded.
func (c *Codec) Finish(what string) error {
	if c.End(); c.err != nil {
		return fmt.Errorf("decode %s: %w", what, c.err)
	}
	return nil
}

// setInput replaces the unread input. It parses the next tag in advance, so that an absent field costs one comparison.
func (c *Codec) setInput(in string) {
	c.in = in
	if in != "" && in[0] < 0x80 {
		c.tag, c.tagSize = uint64(in[0]), 1
		return
	}
	c.tag, c.tagSize = parseVarint(in)
}

// at reports whether the next field of the input has number n. It is always false for an encoder.
func (c *Codec) at(n Number) bool { return c.tag>>3 == uint64(n) }

// accept checks the wire type and the order of the next field, which has number n.
func (c *Codec) accept(n Number, t protowire.Type) bool {
	ok := protowire.Type(c.tag&7) == t && n > c.previous
	c.previous = n
	return ok
}

func (c *Codec) readVarint(n Number) uint64 {
	v, size := parseVarint(c.in[c.tagSize:])
	if size == 0 || !c.accept(n, protowire.VarintType) {
		c.Fail(ErrCorrupt)
		return 0
	}
	c.setInput(c.in[c.tagSize+size:])
	return v
}

func (c *Codec) readBytes(n Number) string {
	content, rest, ok := cutBytes(c.in[c.tagSize:])
	if !ok || !c.accept(n, protowire.BytesType) {
		c.Fail(ErrCorrupt)
		return ""
	}
	c.setInput(rest)
	return content
}

func (c *Codec) readString(n Number) string {
	s := c.readBytes(n)
	if c.CloneStrings {
		return strings.Clone(s)
	}
	return s
}

func (c *Codec) require(valid bool) {
	if !valid {
		c.Fail(ErrCorrupt)
	}
}

func (c *Codec) writeVarint(n Number, v uint64) {
	c.Out = protowire.AppendVarint(protowire.AppendTag(c.Out, n, protowire.VarintType), v)
}

func (c *Codec) writeString(n Number, s string) {
	c.Out = protowire.AppendString(protowire.AppendTag(c.Out, n, protowire.BytesType), s)
}

// parseVarint returns the varint at the start of s and its size. Both are 0 if it is malformed or longer than necessary.
func parseVarint(s string) (v uint64, size int) {
	const maxSize = 10
	v, size = protowire.ConsumeVarint([]byte(s[:min(len(s), maxSize)]))
	if size < 0 || size > 1 && s[size-1] == 0 {
		return 0, 0
	}
	return v, size
}

// cutBytes splits s after the length-prefixed content at its start.
func cutBytes(s string) (content, rest string, ok bool) {
	length, size := parseVarint(s)
	if s = s[size:]; size == 0 || length > uint64(len(s)) {
		return "", "", false
	}
	return s[:length], s[length:], true
}
