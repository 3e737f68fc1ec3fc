package lint

import (
	"os/exec"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// Readers cannot look up a bare issue number. Another project's issue is cited with a link or as "owner/repo #N".
func TestTrackedFiles_CiteNoBareIssueNumbers(t *testing.T) {
	// The second alternative matches a reference whose number has wrapped to the next line.
	const reference = `(^|[^a-z])issues? #?[0-9]|[(]issues?$`
	cmd := exec.CommandContext(t.Context(), "git", "-C", root, "grep", "-nIiE", reference, "--", ".")
	matches, err := cmd.Output()
	if err == nil {
		t.Errorf("give the reason or cite an ADR instead of an issue number:\n%s", matches)
	} else if cmd.ProcessState.ExitCode() != 1 {
		testenv.Unavailable(t, "requires a Git checkout: %v", err)
	}
}
