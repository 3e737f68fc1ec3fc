package main

import (
	"os"
	"strings"
	"testing"
)

// TestNoticesAreThoseOfWhatIsLinked compares the file that goes into each archive and image with
// what is linked now.
func TestNoticesAreThoseOfWhatIsLinked(t *testing.T) {
	var now strings.Builder
	if err := write(&now); err != nil {
		t.Fatal(err)
	}
	kept, err := os.ReadFile("../../THIRD_PARTY_NOTICES")
	if err != nil {
		t.Fatal(err)
	}
	if now.String() != string(kept) {
		t.Error("a dependency has changed: run go run ./tools/notices > THIRD_PARTY_NOTICES")
	}
	// Two that ask for more than their licence: a notice of its own, and word of where the source is.
	for _, want := range []string{"Prometheus instrumentation library for Go applications", "github.com/hashicorp/raft@v",
		"MODULE@VERSION"} {
		if !strings.Contains(now.String(), want) {
			t.Errorf("nothing says %q", want)
		}
	}
}
