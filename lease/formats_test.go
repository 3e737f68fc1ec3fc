package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// format is a type that nodes store or send to each other.
type format struct {
	name            string
	value           []byte
	roundTrip       func([]byte) ([]byte, error) // decodes and re-encodes a value
	extensionPoints int                          // nested values that a later release can add fields to
}

func formatOf[T any](name string, value T, code func(*codec, *T)) format {
	var c codec
	code(&c, &value)
	return format{name, c.out, func(b []byte) ([]byte, error) {
		var v T
		d, c := newDecoder(string(b)), codec{}
		code(&d, &v)
		code(&c, &v)
		return c.out, d.finish(name)
	}, countExtensionPoints(reflect.ValueOf(value))}
}

// countExtensionPoints counts the structs in a value whose encoding ends with [codec.extensionFields]. The exceptions
// either have their own field bitmap or are part of another struct.
func countExtensionPoints(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.Pointer:
		return countExtensionPoints(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			n += countExtensionPoints(v.Index(i))
		}
	case reflect.Struct:
		switch v.Type() {
		case reflect.TypeFor[Command](), reflect.TypeFor[CommandID](), reflect.TypeFor[MetadataPair](),
			reflect.TypeFor[leaseEndInfo](), reflect.TypeFor[passOverCount]():
		default:
			n++
		}
		for i := range v.NumField() {
			n += countExtensionPoints(v.Field(i))
		}
	}
	return n
}

// messages returns one message of each type with every field set.
func messages() []format {
	return []format{
		formatOf("command", filled[Command](), (*codec).command),
		formatOf("result", filled[Result](), (*codec).result),
		formatOf("query", filled[Query](), (*codec).query),
		formatOf("answer", filled[QueryResult](), (*codec).queryResult),
	}
}

func rows() []format {
	return []format{
		formatOf("header", stateHeader{featureLevel: 1}, (*codec).stateHeader),
		formatOf("lease", leaseRecord{id: "x"}, (*codec).leaseRecord),
		formatOf("ended lease", leaseRecord{id: "x", endInfo: leaseEndInfo{reason: ReasonExpired}}, (*codec).leaseRecord),
		formatOf("tombstone", tombstone{}, (*codec).tombstone),
		formatOf("claim", claim{acquireAttempts: make([]acquireAttempt, 1)}, (*codec).claim),
		formatOf("resource", resource{}, (*codec).resource),
		formatOf("value", lockValueRecord{}, (*codec).lockValueRecord),
		formatOf("session", dedupSession{}, (*codec).session),
	}
}

// A field added by a later release must be detected in every type.
func TestFormats_EveryType_IsExtensible(t *testing.T) {
	for _, f := range append(messages(), rows()...) {
		found := 0
		set := binary.AppendUvarint(nil, 1<<63) // a bitmap with only a field that no build knows
		for i := range f.value {
			unknown := func(set []byte) bool {
				_, err := f.roundTrip(slices.Concat(f.value[:i], set))
				return errors.Unwrap(err) == ErrNewerVersion
			}
			if unknown(set) && !unknown(append([]byte{0x80}, set...)) { // too long for a bitmap at i, but not for one after i
				found++
			}
		}
		if found != f.extensionPoints {
			t.Errorf("%s: %d of %d values can get new fields", f.name, found, f.extensionPoints)
		}
	}
}

// This test compares encodings and numeric values with those of the releases. Until the first release, -update may
// rewrite the golden file. After that, the lines of each release must be kept and new ones added.
func TestFormats_MatchGoldenFile(t *testing.T) {
	const file = "testdata/formats.golden"
	now := ""
	for _, f := range messages() {
		now += f.name + " " + strconv.QuoteToASCII(string(f.value)) + "\n"
	}
	for n := range uint8(len(opHandlers)) {
		now += fmt.Sprintf("%d: %v, %v, %v\n", n, ResourceKind(n), EndReason(n), EventType(n))
	}
	for n, name := range lossReasonNames {
		now += fmt.Sprintf("loss reason %d: %q\n", n, name)
	}
	if *update {
		if err := os.WriteFile(file, []byte(now), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(now) {
		if !bytes.Contains(golden, []byte(line)) {
			t.Errorf("a format has changed: now it is\n%s", line)
		}
	}
	for _, f := range messages() {
		for line := range strings.Lines(string(golden)) {
			quoted, is := strings.CutPrefix(strings.TrimSpace(line), f.name+" ")
			if old, err := strconv.Unquote(quoted); is {
				if got, err2 := f.roundTrip([]byte(old)); err != nil || err2 != nil || string(got) != old {
					t.Errorf("%s of a release: %v %v\n got %q\nwant %q", f.name, err, err2, got, old)
				}
			}
		}
	}
}
