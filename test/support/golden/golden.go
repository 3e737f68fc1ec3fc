// Package golden compares the messages and files of this release with a checked-in text, for tests.
package golden

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the files in testdata")

const file = "testdata/messages.json"

// Messages fails the test if the JSON of a message differs from the one in testdata/messages.json.
// Fields without a value get one first, so that the text has the names and types of all fields.
//
// Other releases read these messages. Do not rename a field, and do not change its type. A new field
// must be one that earlier releases can ignore. After adding it, run the test with -update.
func Messages(t *testing.T, messages ...any) {
	t.Helper()
	all := map[string]any{}
	for _, m := range messages {
		v := reflect.New(reflect.TypeOf(m)).Elem()
		v.Set(reflect.ValueOf(m))
		fill(v)
		all[fmt.Sprintf("%T", m)] = v.Interface()
	}
	got, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, '\n')
	if *update {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs: other releases may misread this one; run this test with -update, and read the difference", file)
	}
}

// Lines fails the test if a line is not in a file below testdata. It returns all lines of that file. The test
// must show that this release understands them.
//
// Until the first release, -update rewrites the file. Then the lines of each release stay, beside new ones.
func Lines(t *testing.T, file string, lines []string) (all []string) {
	t.Helper()
	file = filepath.Join("testdata", file)
	if *update {
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	all = strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range lines {
		if !slices.Contains(all, line) {
			t.Errorf("%s lacks this line: other releases may misread it\n%s", file, line)
		}
	}
	return all
}

// fill sets each exported field below v that has no value.
func fill(v reflect.Value) {
	if v.Kind() == reflect.Struct {
		for i := range v.NumField() {
			fill(v.Field(i))
		}
		return
	}
	if !v.CanSet() || !v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 { // a jsontext.Value too
			v.SetBytes([]byte("1"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}
