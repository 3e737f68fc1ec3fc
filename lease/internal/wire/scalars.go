package wire

import "google.golang.org/protobuf/encoding/protowire"

// Unsigned is the set of types that are encoded as plain varints. It includes int, for counts and sizes.
type Unsigned interface {
	~uint8 | ~uint32 | ~uint64 | ~int
}

// Uint encodes or decodes an integer as protobuf's uint64. A value that does not fit in T is corrupt.
func Uint[T Unsigned](c *Codec, n Number, v *T) {
	if c.at(n) {
		u := c.readVarint(n)
		*v = T(u)
		c.require(u != 0 && uint64(*v) == u)
	} else if *v != 0 {
		c.writeVarint(n, uint64(*v))
	}
}

// Int encodes or decodes a signed integer as protobuf's sint64.
func Int[T ~int64](c *Codec, n Number, v *T) {
	if c.at(n) {
		*v = T(protowire.DecodeZigZag(c.readVarint(n)))
		c.require(*v != 0)
	} else if *v != 0 {
		c.writeVarint(n, protowire.EncodeZigZag(int64(*v)))
	}
}

// Bool encodes or decodes a boolean.
func Bool(c *Codec, n Number, v *bool) {
	if c.at(n) {
		*v = true
		c.require(c.readVarint(n) == 1)
	} else if *v {
		c.writeVarint(n, 1)
	}
}

// String encodes or decodes a string, which need not be valid UTF-8.
func String[T ~string](c *Codec, n Number, v *T) {
	if c.at(n) {
		*v = T(c.readString(n))
		c.require(*v != "")
	} else if *v != "" {
		c.writeString(n, string(*v))
	}
}

// OptionalUint is like [Uint] for a pointer. A pointer to zero is distinct from nil.
func OptionalUint[T Unsigned](c *Codec, n Number, v **T) {
	if c.at(n) {
		u := c.readVarint(n)
		*v = new(T(u))
		c.require(uint64(**v) == u)
	} else if *v != nil {
		c.writeVarint(n, uint64(**v))
	}
}

// OptionalInt is like [Int] for a pointer. A pointer to zero is distinct from nil.
func OptionalInt[T ~int64](c *Codec, n Number, v **T) {
	if c.at(n) {
		*v = new(T(protowire.DecodeZigZag(c.readVarint(n))))
	} else if *v != nil {
		c.writeVarint(n, protowire.EncodeZigZag(int64(**v)))
	}
}

// OptionalString is like [String] for a pointer. A pointer to the empty string is distinct from nil.
func OptionalString(c *Codec, n Number, v **string) {
	if c.at(n) {
		*v = new(c.readString(n))
	} else if *v != nil {
		c.writeString(n, **v)
	}
}

// RequiredUint is like [Uint] for a field that is present even if it is zero. Input without it is corrupt.
func RequiredUint[T Unsigned](c *Codec, n Number, v *T) {
	switch {
	case !c.decoding:
		c.writeVarint(n, uint64(*v))
	case c.at(n):
		u := c.readVarint(n)
		*v = T(u)
		c.require(uint64(*v) == u)
	default:
		c.Fail(ErrCorrupt)
	}
}
