//go:build e2e

package recipes_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestReadme_QuickStart_Works runs the README's commands in order against `sidelock dev`.
func TestReadme_QuickStart_Works(t *testing.T) {
	t.Parallel()
	readme := readPage(t, "README.md")
	if len(readme.blocks) < 6 {
		t.Fatalf("the README has only %d blocks marked with %s", len(readme.blocks), terminalBlock)
	}
	cluster, _ := startDev(t, readPage(t, tourPage))
	term := openTerminal(t, cluster)
	term.replacer = strings.NewReplacer("examples/", "./") // the terminal starts in a copy of that directory
	term.anyStatus = true                                  // interactive zsh would pass a comment such as "# 201" to curl
	for _, b := range readme.blocks {
		for _, s := range b.steps {
			term.run(s)
		}
	}
}

var commandInList = regexp.MustCompile("(?m)^   ```sh\n   (.*)$")

// TestReadme_Election_CanBeTransferred follows the election guide's steps for the README's candidates, which do nothing
// by themselves. Where a step is missing, the command must name the request to send.
func TestReadme_Election_CanBeTransferred(t *testing.T) {
	t.Parallel()
	blocks := readPage(t, "README.md").blocks
	campaigns := blocks[slices.IndexFunc(blocks, func(b block) bool { return b.uses("/v1/elections/") })].steps
	_, section, _ := strings.Cut(readText(t, electionPage), "### Transfer between candidates that use curl")
	guide := commandInList.FindAllStringSubmatch(section, -1)
	if len(guide) != 3 {
		t.Fatalf("the guide has %d steps, want 3", len(guide))
	}
	awaitLeadership, transfer, resign := guide[0][1], guide[1][1], guide[2][1]

	cluster, _ := startDev(t, readPage(t, tourPage))
	term := openTerminal(t, cluster, testcluster.PathWithSidelock(t))
	run := func(command string, want ...string) {
		t.Helper()
		term.run(step{at: t.Name(), command: command, want: want})
	}
	term.anyStatus = true
	run("LEADER_LEASE=$(" + campaigns[0].command + " -s | jq -r .lease)")
	run("STANDBY_LEASE=$(" + campaigns[1].command + " -s | jq -r .lease)")
	run("curl -s localhost:5625/v1/elections/mail | jq '.standbys[0].waited_ms > 7500'", "true")
	run(transfer+" 2>&1 | grep -o 'PUT.*wait=5m' | wc -l", "1")

	run("(" + awaitLeadership + ") >/dev/null 2>&1 &")
	run("curl -s localhost:5625/v1/clients | jq .total", "1")
	run(transfer + " >result 2>hint & transfer=$!")
	run("until grep -qs 'curl -X DELETE .*/v1/elections/mail' hint; do sleep 0.1; done") // hint may not exist yet
	run("curl -s localhost:5625/v1/elections/mail | jq -r .leader.end_reason", "transferred")
	run(resign, `{"name": "mail", "state": "released"}`)
	run("wait $transfer; echo $?", "0")
	run("sidelock leader mail | cut -f1", "web-1")
}
