package wire

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Struct encodes or decodes a nested message, which is omitted if all of its fields are zero.
func Struct(c *Codec, n Number, fields func()) {
	if c.at(n) {
		c.require(c.readMessage(n, fields) > 0)
	} else if start := len(c.Out); !c.decoding && c.writeMessage(n, fields) == 0 {
		c.Out = c.Out[:start]
	}
}

// Pointer encodes or decodes an optional nested message. A pointer to a zero value is distinct from nil.
func Pointer[T any](c *Codec, n Number, v **T, fields func(*T)) {
	if c.at(n) {
		*v = new(T)
		c.readMessage(n, func() { fields(*v) })
	} else if *v != nil {
		c.writeMessage(n, func() { fields(*v) })
	}
}

// List encodes or decodes a repeated nested message. An empty list is decoded as nil.
func List[T any](c *Codec, n Number, v *[]T, fields func(*T)) {
	if c.at(n) {
		readList(c, n, v, func(element *T) { c.readMessage(n, func() { fields(element) }) })
		return
	}
	for i := range *v {
		c.writeMessage(n, func() { fields(&(*v)[i]) })
	}
}

// Strings encodes or decodes a repeated string. An empty list is decoded as nil.
func Strings(c *Codec, n Number, v *[]string) {
	if c.at(n) {
		readList(c, n, v, func(s *string) { *s = c.readString(n) })
		return
	}
	for _, s := range *v {
		c.writeString(n, s)
	}
}

// AppendElement appends a message that is already encoded to b, as an element of the [List] with number n.
func AppendElement(b []byte, n Number, message []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), message)
}

// readList counts the elements before it decodes them. It therefore allocates once, and only for elements that the
// input contains.
func readList[T any](c *Codec, n Number, v *[]T, read func(*T)) {
	previous, count := c.previous, 0
	for ahead := *c; ahead.at(n); count++ {
		ahead.previous = previous
		ahead.readBytes(n)
	}
	*v = make([]T, count)
	for i := 0; c.at(n); i++ {
		c.previous = previous // the elements share one number
		read(&(*v)[i])
	}
}

func (c *Codec) readMessage(n Number, fields func()) (size int) {
	content := c.readBytes(n)
	rest := c.in
	c.previous = 0
	c.setInput(content)
	fields()
	if c.End(); c.err == nil {
		c.previous = n
		c.setInput(rest)
	}
	return len(content)
}

// writeMessage reserves one byte for the length, and moves the content if the length turns out to need more.
func (c *Codec) writeMessage(n Number, fields func()) (size int) {
	c.writeString(n, "")
	start := len(c.Out)
	fields()
	c.End()
	size = len(c.Out) - start
	var buf [binary.MaxVarintLen64]byte
	length := protowire.AppendVarint(buf[:0], uint64(size))
	c.Out[start-1] = length[0]
	c.Out = slices.Insert(c.Out, start, length[1:]...)
	return size
}
