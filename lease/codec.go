package lease

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// ErrCorrupt means that data is not in a format that this package writes.
var ErrCorrupt = errors.New("corrupt data")

// ErrNewerVersion means that a newer version of sidelock wrote the data. The node must stop: if it skipped
// what it does not understand, its state would diverge from the other replicas.
var ErrNewerVersion = errors.New("written by a newer version of sidelock; upgrade this node")

// checkFormatVersion returns an error unless an entry or snapshot has the format version that this build supports.
func checkFormatVersion(format, supported uint8) error {
	switch {
	case format > supported:
		return fmt.Errorf("unsupported format version %d: %w", format, ErrNewerVersion)
	case format < supported:
		return fmt.Errorf(
			"%w: format version %d predates the first release and is not supported. To fix: run the build that wrote it",
			ErrCorrupt, format)
	}
	return nil
}

// codec encodes or decodes values. Each type has a single method that lists its fields and serves both directions:
//
//	func (c *codec) pair(p *MetadataPair) {
//		codecString(c, &p.Key)
//		codecString(c, &p.Value)
//	}
//
// Encoding appends to c.out and does not modify the value. Decoding reads from c.in and sets each field. After the
// first error all further fields are set to zero, so callers need to check the error only once.
type codec struct {
	decoding     bool
	out          []byte
	in           string
	cloneStrings bool // decoded strings do not share memory with in
	err          error
}

func newDecoder(in string) codec { return codec{decoding: true, in: in} }

func (c *codec) fail(err error) {
	if c.err == nil {
		c.err = err
	}
	c.in = ""
}

// finish returns the first error, or ErrCorrupt if any input is left over.
func (c *codec) finish(what string) error {
	if c.err == nil && len(c.in) > 0 {
		c.err = ErrCorrupt
	}
	if c.err != nil {
		return fmt.Errorf("decode %s: %w", what, c.err)
	}
	return nil
}

// codecUvarint encodes or decodes an unsigned integer as a varint.
func codecUvarint[T ~uint64 | ~uint32 | ~int](c *codec, v *T) {
	if !c.decoding {
		c.out = binary.AppendUvarint(c.out, uint64(*v))
		return
	}
	n := c.readUvarint()
	if *v = T(n); uint64(*v) != n {
		c.fail(ErrCorrupt)
	}
}

// codecVarint encodes or decodes a signed integer as a zigzag varint.
func codecVarint[T ~int64](c *codec, v *T) {
	if !c.decoding {
		c.out = binary.AppendVarint(c.out, int64(*v))
		return
	}
	n := c.readUvarint()
	*v = T(int64(n>>1) ^ -int64(n&1))
}

// readUvarint decodes a varint. Only the shortest encoding of a number is valid; longer ones are treated as corrupt.
func (c *codec) readUvarint() uint64 {
	v := uint64(0)
	for i := range min(len(c.in), binary.MaxVarintLen64) {
		b := c.in[i]
		if b < 0x80 {
			if i == binary.MaxVarintLen64-1 && b > 1 || i > 0 && b == 0 {
				break
			}
			c.in = c.in[i+1:]
			return v | uint64(b)<<(7*i)
		}
		v |= uint64(b&0x7f) << (7 * i)
	}
	c.fail(ErrCorrupt)
	return 0
}

// codecByte encodes or decodes a single byte.
func codecByte[T ~uint8](c *codec, v *T) {
	switch {
	case !c.decoding:
		c.out = append(c.out, byte(*v))
	case c.in == "":
		c.fail(ErrCorrupt)
		*v = 0
	default:
		*v = T(c.in[0])
		c.in = c.in[1:]
	}
}

func (c *codec) boolean(v *bool) {
	b := uint8(0)
	if *v {
		b = 1
	}
	codecByte(c, &b)
	if !c.decoding {
		return
	}
	if *v = b == 1; b > 1 {
		c.fail(ErrCorrupt)
	}
}

// length encodes or decodes the length of a string or list. Every element takes at least one byte, so a length that
// exceeds the remaining input is rejected and cannot cause a large allocation.
func (c *codec) length(n int) int {
	codecUvarint(c, &n)
	if c.decoding && (n < 0 || n > len(c.in)) {
		c.fail(ErrCorrupt)
		return 0
	}
	return n
}

// codecString encodes or decodes a length-prefixed string.
func codecString[T ~string](c *codec, v *T) {
	n := c.length(len(*v))
	if !c.decoding {
		c.out = append(c.out, *v...)
		return
	}
	s := c.in[:n]
	c.in = c.in[n:]
	if c.cloneStrings {
		s = strings.Clone(s)
	}
	*v = T(s)
}

// codecList encodes or decodes a length-prefixed list. An empty list is decoded as nil.
func codecList[T any](c *codec, v *[]T, element func(*T)) {
	n := c.length(len(*v))
	if c.decoding {
		*v = nil
		if n > 0 {
			*v = make([]T, n)
		}
	}
	for i := range *v {
		element(&(*v)[i])
	}
}

// codecOptional encodes or decodes a pointer that may be nil.
func codecOptional[T any](c *codec, v **T, value func(*T)) {
	present := *v != nil
	if c.boolean(&present); present {
		codecPointer(c, v, value)
	}
}

// codecPointer encodes or decodes a non-nil pointer.
func codecPointer[T any](c *codec, v **T, value func(*T)) {
	if c.decoding {
		*v = new(T)
	}
	value(*v)
}

func (c *codec) uint64List(v *uint64List) {
	codecString(c, v)
	if len(*v)%uint64Size != 0 {
		c.fail(ErrCorrupt)
		*v = ""
	}
}

func (c *codec) metadata(v *[]MetadataPair) {
	codecList(c, v, func(p *MetadataPair) {
		codecString(c, &p.Key)
		codecString(c, &p.Value)
	})
}
