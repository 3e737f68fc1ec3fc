//go:build e2e

package recipes_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestResumeScript_HolderPaused_NextOneGoesOn pauses a job in step 4, until it has lost its lock. The next one
// does that step and the last two. The late save of the first one is refused.
func TestResumeScript_HolderPaused_NextOneGoesOn(t *testing.T) {
	t.Parallel()
	x := open(t, chaos.Start(t, 1), withProgram())
	x.do(`take() { curl -sS -d ttl=5m "$SIDELOCK_SERVER/v1/locks/paused" >grant; ` +
		`export FENCING_TOKEN=$(jq .token grant) SIDELOCK_LOCK=paused; }`)
	x.do(`lose() { curl -sS -X DELETE -d lease="$(jq -r .lease grant)" "$SIDELOCK_SERVER/v1/locks/paused" | jq -r .state; }`)
	x.do("take")
	x.do(`./resume.sh 6 sh -c '[ $0 != 4 ] || { echo pausing; kill -STOP $PPID; exit; }; echo "first: row $0"' & first=$!`,
		"first: row 1", "first: row 2", "first: row 3", "pausing")
	x.do("lose", "released")
	x.do("take")
	x.do("./resume.sh 6 echo second: row", "second: row 4", "second: row 5", "second: row 6")
	x.do("sidelock value set 'of the next run'")
	x.do("kill -CONT $first; wait $first; echo $?",
		"sidelock value set: nothing was written: lock paused is not held with token … any more, …", "76")
	x.do("sidelock value get; echo", "of the next run")
}
