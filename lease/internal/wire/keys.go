package wire

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// A key precedes the fields of a table row or a snapshot record. It has no number and is always present.

// UintKey encodes or decodes a varint.
func UintKey[T Unsigned](c *Codec, v *T) {
	if !c.decoding {
		c.Out = protowire.AppendVarint(c.Out, uint64(*v))
		return
	}
	u, size := parseVarint(c.in)
	*v = T(u)
	c.setInput(c.in[size:])
	c.require(size > 0 && uint64(*v) == u)
}

// StringKey encodes or decodes a length-prefixed string.
func StringKey(c *Codec, v *string) {
	if !c.decoding {
		c.Out = protowire.AppendString(c.Out, *v)
		return
	}
	key, rest, ok := cutBytes(c.in)
	*v = key
	c.setInput(rest)
	c.require(ok)
}

// TerminatedKey encodes or decodes a NUL-terminated string, which must not be empty.
func TerminatedKey[T ~string](c *Codec, v *T) {
	if !c.decoding {
		c.Out = append(append(c.Out, *v...), 0)
		return
	}
	key, rest, found := strings.Cut(c.in, "\x00")
	*v = T(key)
	c.setInput(rest)
	c.require(found && key != "")
}

// FixedKey encodes or decodes exactly len(v) bytes.
func FixedKey(c *Codec, v []byte) {
	if !c.decoding {
		c.Out = append(c.Out, v...)
		return
	}
	size := copy(v, c.in)
	c.setInput(c.in[size:])
	c.require(size == len(v))
}

// Row appends a row that is already encoded, or consumes the rest of the input as one.
func Row[T ~string](c *Codec, v *T) {
	if !c.decoding {
		c.Out = append(c.Out, *v...)
		return
	}
	*v = T(c.in)
	c.setInput("")
}
