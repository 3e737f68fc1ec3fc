//go:build e2e && long

package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// oldCLINewNodes is a program that runs nodes with one binary, and all other commands with another. It applies the
// changelog's upgrade steps for scripts that start several nodes.
const oldCLINewNodes = `#!/bin/sh
case $1 in serve | dev) SIDELOCK_CLUSTER_STATE=new SIDELOCK_PEER_INSECURE=true exec %q "$@" ;; esac
exec %q "$@"
`

// clientTests selects tests of the previous release that use its clients or its command line with real nodes, by package.
var clientTests = map[string]string{
	"./test/conformance": "^(TestClient_(ConcurrentTasks|LockAlreadyHeld|TryLock|WaitCanceled|Semaphore|SharedLock|MultiLock|Round|" +
		"LeaderLoop|ManyLocks|SidecarRestarts|ForceRelease|Save_|SaveAfterLockLost|Observe|Priority|Leadership|StandbyFrozen|" +
		"KilledOn|UTF8Name|TLSAndAPIKey)|TestHolders_)",
	"./test/recipes": "^(TestReadme_|TestPages_OutputMatches|Test(Tour|Election|Streams|API|Recipes)Page_|TestCIRecipes_|TestResumeScript_)",
}

// brokenAtLevel2 expects the old form of event IDs; see "Event IDs name the cluster" in CHANGELOG.md.
const brokenAtLevel2 = "TestAPIPage_Streams_OutputMatches/Event_stream"

// TestPreviousRelease_Clients_WorkWithNewNodes runs each release's own tests of its command line, its four clients and
// the examples of its documentation, with the nodes replaced by those of the working tree.
func TestPreviousRelease_Clients_WorkWithNewNodes(t *testing.T) {
	forEachRelease(t, testOldClients)
}

func testOldClients(t *testing.T, from release) {
	source := testcluster.Checkout(t, from.commit)
	oldCLI := source.Build(t, nil)
	// Responses may gain fields. That release's specification allows them, but its tests look for undocumented ones.
	source.Run(t, nil, "sed", "-i", `s/\(part\["additionalProperties"\] =\) false/\1 true/`, "test/support/openapicheck/check.go")
	for level := from.level; level <= lease.NewestLevel(); level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			program := filepath.Join(t.TempDir(), "sidelock")
			writeScript(t, program, fmt.Sprintf(oldCLINewNodes, buildAtLevel(t, level), oldCLI))
			n := testcluster.NewUnstarted(t, 1).Nodes[0]
			n.Program = program
			n.Start()
			n.AwaitReady()
			if a := n.Get("/v1/cluster").Want(t, 200); a.Body.FeatureLevel != int(level) {
				t.Fatalf("a new cluster is at another level: %s", a)
			}
			for pkg, pattern := range clientTests {
				args := []string{"test", "-count=1", "-v", "-tags=e2e,nomsgpack", pkg, "-run", pattern}
				if from.level < lease.Level2 && level >= lease.Level2 {
					args = append(args, "-skip", brokenAtLevel2)
				}
				out := source.Run(t, []string{"TEST_BINARY=" + program, "TEST_NO_SKIP=1"}, "go", args...)
				passed := strings.Count(out, "\n--- PASS")
				if t.Logf("%s: %d tests passed", pkg, passed); passed == 0 {
					t.Errorf("no test of %s matches %s", pkg, pattern)
				}
			}
		})
	}
}

// buildAtLevel builds the working tree so that a new cluster stays at a feature level, as an upgraded one does for a day.
func buildAtLevel(t *testing.T, level lease.FeatureLevel) string {
	t.Helper()
	if level == lease.NewestLevel() {
		return testcluster.Binary()
	}
	limit := fmt.Sprintf("package lease\n\nfunc init() { firstReleaseByLevel = firstReleaseByLevel[:%d] }\n", level)
	return testcluster.WorkingTree(t).Build(t, map[string]string{"lease/overlay.go": limit})
}
