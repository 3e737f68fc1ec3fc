package wire

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

type leaf struct{ text string }

func (l *leaf) fields(c *Codec) { String(c, 1, &l.text) }

type sample struct {
	small    uint8
	signed   int64
	flag     bool
	optional *uint8
	nested   leaf
	pointer  *leaf
	list     []leaf
	note     *string
	names    []string
}

func (s *sample) fields(c *Codec) {
	Uint(c, 1, &s.small)
	Int(c, 2, &s.signed)
	Bool(c, 3, &s.flag)
	OptionalUint(c, 4, &s.optional)
	Struct(c, 5, func() { s.nested.fields(c) })
	Pointer(c, 6, &s.pointer, func(l *leaf) { l.fields(c) })
	List(c, 7, &s.list, func(l *leaf) { l.fields(c) })
	OptionalString(c, 9, &s.note)
	Strings(c, 16, &s.names)
}

func encode(s sample) string {
	var c Codec
	s.fields(&c)
	return string(c.Out)
}

func decode(in string) (s sample, err error) {
	c := NewDecoder(in)
	s.fields(&c)
	return s, c.Finish("sample")
}

func TestCodec_UsesProtobufWireFormat(t *testing.T) {
	long := strings.Repeat("x", 126)
	for want, s := range map[string]sample{
		"":                             {},
		"\x08\x96\x01\x10\x03\x18\x01": {small: 150, signed: -2, flag: true},
		"\x20\x00\x32\x00":             {optional: new(uint8), pointer: &leaf{}},
		"\x2a\x80\x01\x0a\x7e" + long:  {nested: leaf{long}},
		"\x3a\x00\x3a\x03\x0a\x01\xff": {list: []leaf{{}, {"\xff"}}},
		"\x4a\x00":                     {note: new("")},
		"\x4a\x01a":                    {note: new("a")},
		"\x82\x01\x00\x82\x01\x01a":    {names: []string{"", "a"}},
	} {
		if got := encode(s); got != want {
			t.Errorf("encode(%+v) = %q, want %q", s, got, want)
		}
		if got, err := decode(want); err != nil || !reflect.DeepEqual(got, s) {
			t.Errorf("decode(%q) = %+v, %v, want %+v", want, got, err, s)
		}
	}
}

func TestDecode_MalformedOrNotCanonical_IsCorrupt(t *testing.T) {
	for name, in := range map[string]string{
		"number zero":           "\x00\x01",
		"repeated scalar":       "\x08\x01\x08\x01",
		"wrong order":           "\x10\x01\x08\x01",
		"wrong wire type":       "\x0a\x01",
		"missing value":         "\x08",
		"explicit zero":         "\x08\x00",
		"explicit empty string": "\x32\x02\x0a\x00",
		"explicit empty struct": "\x2a\x00",
		"padded varint":         "\x08\x81\x00",
		"overflow":              "\x08\x81\x02",
		"optional overflow":     "\x20\x81\x02",
		"boolean of two":        "\x18\x02",
		"length beyond input":   "\x3a\x00\x3a\x7f",
		"length beyond parent":  "\x32\x02\x0a\x02\x3a\x00",
	} {
		if _, err := decode(in); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDecode_UnknownField_NeedsNewerVersion(t *testing.T) {
	for name, in := range map[string]string{
		"last":                 "\x88\x01\x01",
		"between known fields": "\x08\x01\x40\x01\x82\x01\x00",
		"in a struct":          "\x2a\x02\x10\x01",
		"behind a pointer":     "\x32\x02\x10\x01",
		"in a list":            "\x3a\x02\x10\x01\x3a\x00",
	} {
		if _, err := decode(in); !errors.Is(err, ErrNewerVersion) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
