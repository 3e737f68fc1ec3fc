package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"reflect"
	"testing"
	"time"
)

// fill sets every field of a value to something derived from the field's name, so that a field that the codec omits
// or swaps is detected.
func fill(v reflect.Value, name string) {
	n := crc32.ChecksumIEEE([]byte(name))
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).Type() != reflect.TypeFor[*Handoff]() { // only watches carry it
				fill(v.Field(i), v.Type().Field(i).Name)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), name+"0")
		fill(v.Index(1), name+"1")
	case reflect.String:
		v.SetString(name)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(n))
	case reflect.Uint64, reflect.Uint32:
		if v.SetUint(uint64(n)); v.Type() == reflect.TypeFor[FeatureLevel]() {
			v.SetUint(1) // a higher level is rejected
		}
	case reflect.Uint8:
		v.SetUint(uint64(n%9 + 1))
	default:
		panic("a kind that fill does not know: " + v.Kind().String())
	}
}

func filled[T any]() T {
	var v T
	fill(reflect.ValueOf(&v).Elem(), "")
	return v
}

// This test fails if a field is added to a message but not to the codec.
func TestCodec_EveryField_RoundTrips(t *testing.T) {
	entry := filled[Entry]()
	if got, err := DecodeEntry(AppendEntry(nil, &entry)); err != nil || !reflect.DeepEqual(got, entry) {
		t.Errorf("entry: %v\n%+v\n%+v", err, got, entry)
	}
	checkMessage(t, filled[Command](), (*codec).command)
	checkMessage(t, filled[Result](), (*codec).result)
	checkMessage(t, filled[Query](), (*codec).query)
	checkMessage(t, filled[QueryResult](), (*codec).queryResult)
	checkMessage(t, filled[Event](), (*codec).event)
}

// checkMessage checks that a message survives an encoding round trip.
func checkMessage[T any](t *testing.T, m T, code func(*codec, *T)) {
	t.Helper()
	var out codec
	code(&out, &m)
	in, again := newDecoder(string(out.out)), *new(T)
	code(&in, &again)
	checkSame(t, m, again, in.finish("why"))
}

func TestCodec_ZeroValues_RoundTrip(t *testing.T) {
	if got, err := DecodeEntry(AppendEntry(nil, &Entry{})); err != nil || !reflect.DeepEqual(got, Entry{}) {
		t.Error(err, got)
	}
	checkMessage(t, Result{}, (*codec).result)
	checkMessage(t, Query{}, (*codec).query)
	checkMessage(t, QueryResult{}, (*codec).queryResult)
	checkMessage(t, Event{}, (*codec).event)
}

// A node must stop when it reads data from a newer version, and must report that differently from corruption.
func TestCodec_DistinguishesNewerFromCorrupt(t *testing.T) {
	e := Entry{Commands: []Command{acquire("db", "a")}}
	whole := AppendEntry(nil, &e)
	newer := bytes.Clone(whole)
	newer[0]++
	if _, err := DecodeEntry(newer); !errors.Is(err, ErrNewerVersion) {
		t.Errorf("a later format: %v", err)
	}
	older := bytes.Clone(whole)
	older[0]--
	if _, err := DecodeEntry(older); !errors.Is(err, ErrCorrupt) {
		t.Errorf("an earlier format: %v", err)
	}
	unknown := Entry{Commands: []Command{{Op: 200}}}
	if _, err := DecodeEntry(AppendEntry(nil, &unknown)); !errors.Is(err, ErrNewerVersion) {
		t.Errorf("another operation: %v", err)
	}
	field := AppendEntry(nil, &Entry{})
	field = append(field[:len(field)-1], 1, byte(OpKeepAlive), 1, 1, 0) // one command
	field = binary.AppendUvarint(field, 1<<62)                          // no build has 63 fields yet
	if _, err := DecodeEntry(field); !errors.Is(err, ErrNewerVersion) {
		t.Errorf("another field: %v", err)
	}
	for i := range whole {
		if _, err := DecodeEntry(whole[:i]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("truncated at %d: %v", i, err)
		}
	}
	if _, err := DecodeEntry(append(bytes.Clone(whole), 0)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("trailing data: %v", err)
	}
}

func TestCodec_CorruptLength_AllocatesLittle(t *testing.T) {
	b := AppendEntry(nil, &Entry{})
	b[len(b)-1] = 0xff
	b = append(b, 0xff, 0xff, 0xff, 0x7f) // a huge number of commands
	allocated := testing.AllocsPerRun(1, func() {
		if _, err := DecodeEntry(b); err == nil {
			t.Error("accepted")
		}
	})
	if allocated > 10 {
		t.Errorf("%v allocations", allocated)
	}
}

func TestString_EveryReasonAndEvent_HasName(t *testing.T) {
	for r := ReasonExpired; r <= ReasonWaitTimeout; r++ {
		if r.String() == "" || r.String() == "unknown" {
			t.Errorf("reason %d has no name", r)
		}
	}
	for k := EventGranted; k <= EventAvailable; k++ {
		if k.String() == "" || k.String() == "unknown" {
			t.Errorf("event %d has no name", k)
		}
	}
	if KindLock.String() != "locks" || KindElection.String() != "elections" || ResourceKind(9).String() != "unknown" ||
		EndReason(99).String() != "unknown" || EventType(99).String() != "unknown" {
		t.Error("wrong name for a resource kind or an unknown constant")
	}
	if ClusterTime(5).Add(time.Second).Sub(5) != time.Second {
		t.Error("times do not add up")
	}
}
