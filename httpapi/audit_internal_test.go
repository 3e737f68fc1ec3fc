package httpapi

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// This test fails when an operation is added, to force a decision: either it is audited, or it has no effect on other
// clients.
func TestAudit_EveryOperation_IsClassified(t *testing.T) {
	silent := []string{"OpOpenSession", "OpCreateLease", "OpRenewLease", "OpKeepAlive", "OpResume", "OpEndWait", "OpDisconnect", "OpDetach",
		"OpEndSilentHold"}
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
	if recorded != len(auditEventByOp) {
		t.Errorf("%d operations are recorded, not %d: add the new one to audited, or to those that are silent", len(auditEventByOp),
			recorded)
	}
}
