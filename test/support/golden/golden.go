// Package golden compares wire messages and file formats with checked-in golden files, so that tests detect changes
// that could break compatibility between releases.
package golden

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add to the files in testdata")

const messagesFile = "testdata/messages.json"

// CheckMessages fails the test if the JSON encoding of a message differs from the one in testdata/messages.json. Zero
// fields are filled in first, so that the file shows the name and type of every field.
//
// Other releases read these messages, so never rename a field or change its type. A new field must be safe for
// earlier releases to ignore. After adding one, run the test with -update, which rejects any other change.
func CheckMessages(t *testing.T, messages ...any) {
	t.Helper()
	byType := map[string]any{}
	for _, m := range messages {
		v := reflect.New(reflect.TypeOf(m)).Elem()
		v.Set(reflect.ValueOf(m))
		fillZeroFields(v)
		byType[fmt.Sprintf("%T", m)] = v.Interface()
	}
	got, err := json.MarshalIndent(byType, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, '\n')
	want, err := os.ReadFile(messagesFile)
	if err != nil {
		t.Fatal(err)
	}
	var before, after any
	if err := errors.Join(json.Unmarshal(want, &before), json.Unmarshal(got, &after)); err != nil {
		t.Fatal(err)
	}
	switch path := firstLoss("", before, after); {
	case path != "":
		t.Errorf("%s in %s was changed or removed, but other releases depend on it", path, messagesFile)
	case bytes.Equal(got, want):
	case *update:
		if err := os.WriteFile(messagesFile, got, 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s lacks a new field. If earlier releases can safely ignore it, run this test with -update", messagesFile)
	}
}

// firstLoss returns the path of a part of the decoded JSON value before that after lacks, or "" if there is none.
func firstLoss(path string, before, after any) string {
	switch before := before.(type) {
	case map[string]any:
		if after, ok := after.(map[string]any); ok {
			for _, name := range slices.Sorted(maps.Keys(before)) {
				if lost := firstLoss(path+"/"+name, before[name], after[name]); lost != "" {
					return lost
				}
			}
			return ""
		}
	case []any:
		if after, ok := after.([]any); ok && len(after) == len(before) {
			for i := range before {
				if lost := firstLoss(path, before[i], after[i]); lost != "" {
					return lost
				}
			}
			return ""
		}
	default:
		if before == after {
			return ""
		}
	}
	return path
}

// CheckContainsLines fails the test if any of lines is missing from the given file in testdata. It returns all lines of
// that file, and the caller must verify that this release can read them.
//
// The lines of earlier releases must stay in the file, so -update only adds the missing ones.
func CheckContainsLines(t *testing.T, file string, lines []string) (golden []string) {
	t.Helper()
	file = filepath.Join("testdata", file)
	golden = readLines(t, file)
	for _, line := range lines {
		switch {
		case slices.Contains(golden, line):
		case *update:
			golden = append(golden, line)
			writeLines(t, file, golden)
		default:
			t.Errorf("this line is missing from %s, so other releases may not be able to read it:\n%s", file, line)
		}
	}
	return golden
}

// RecordedLines returns the lines of the given file in testdata. With -update, it first creates the file from lines if
// it does not exist. It never changes a file, which describes something that has been released.
func RecordedLines(t *testing.T, file string, lines []string) []string {
	t.Helper()
	file = filepath.Join("testdata", file)
	if _, err := os.Stat(file); *update && errors.Is(err, fs.ErrNotExist) {
		writeLines(t, file, lines)
	}
	return readLines(t, file)
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func writeLines(t *testing.T, file string, lines []string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// fillZeroFields recursively sets every exported zero field of v to a sample value.
func fillZeroFields(v reflect.Value) {
	if v.Kind() == reflect.Struct {
		for i := range v.NumField() {
			fillZeroFields(v.Field(i))
		}
		return
	}
	if !v.CanSet() || !v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillZeroFields(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 { // includes jsontext.Value
			v.SetBytes([]byte("1"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillZeroFields(v.Index(0))
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillZeroFields(key)
		fillZeroFields(value)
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
