package httpapi

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// TestAudited_EachOperation_IsDecided finds an operation that is new: is it recorded, or does it change
// nothing for others?
func TestAudited_EachOperation_IsDecided(t *testing.T) {
	silent := []string{"OpOpenSession", "OpCreateLease", "OpRenewLease", "OpKeepAlive", "OpResume", "OpEndWait", "OpDisconnect", "OpDetach"}
	source, err := os.ReadFile("../lease/command.go")
	if err != nil {
		t.Fatal(err)
	}
	operations := regexp.MustCompile(`(?m)^\t(Op\w+) +Op = \d+`).FindAllSubmatch(source, -1)
	if len(operations) < int(lease.OpDetach) {
		t.Fatalf("found %d operations", len(operations))
	}
	recorded := 0
	for _, found := range operations {
		if !slices.Contains(silent, string(found[1])) {
			recorded++
		}
	}
	if recorded != len(audited) {
		t.Errorf("%d operations are recorded, not %d: add the new one to audited, or to those that are silent", len(audited),
			recorded)
	}
}
