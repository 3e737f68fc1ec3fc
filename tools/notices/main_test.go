//go:build e2e

package main

import (
	"os"
	"strings"
	"testing"
)

// TestNotices_MatchLinkedModules checks that the file shipped in every archive and image matches the current
// dependencies.
func TestNotices_MatchLinkedModules(t *testing.T) {
	var now strings.Builder
	if err := writeNotices(&now); err != nil {
		t.Fatal(err)
	}
	kept, err := os.ReadFile("../../THIRD_PARTY_NOTICES")
	if err != nil {
		t.Fatal(err)
	}
	if now.String() != string(kept) {
		t.Error("a dependency has changed: run go run ./tools/notices > THIRD_PARTY_NOTICES")
	}
	// Two dependencies require more than their license text: one has its own notice, and the other requires a pointer
	// to its source.
	for _, want := range []string{"Prometheus instrumentation library for Go applications", "github.com/hashicorp/raft@v",
		"MODULE@VERSION"} {
		if !strings.Contains(now.String(), want) {
			t.Errorf("the notices do not contain %q", want)
		}
	}
}
