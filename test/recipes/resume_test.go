//go:build e2e

package recipes_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestResumeScript_HolderPaused_NextHolderResumes pauses a job in step 4 until it has lost its lock. The next holder
// runs steps 4 to 6, and the first job's late save is rejected.
func TestResumeScript_HolderPaused_NextHolderResumes(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, testcluster.Start(t, 1), testcluster.PathWithSidelock(t))
	term.do(`take() { curl -sS -d ttl=5m "$SIDELOCK_SERVER/v1/locks/paused" >grant; ` +
		`export FENCING_TOKEN=$(jq .token grant) SIDELOCK_LOCK=paused; }`)
	term.do(`lose() { curl -sS -X DELETE -d lease="$(jq -r .lease grant)" "$SIDELOCK_SERVER/v1/locks/paused" | jq -r .state; }`)
	term.do("take")
	term.do(`./resume.sh 6 sh -c '[ $0 != 4 ] || { kill -STOP $PPID; echo pausing; exit; }; echo "first: row $0"' & first=$!`,
		"first: row 1", "first: row 2", "first: row 3", "pausing")
	term.do("lose", "released")
	term.do("take")
	term.do("./resume.sh 6 echo second: row", "second: row 4", "second: row 5", "second: row 6")
	term.do("sidelock value set paused 'of the next run'")
	term.do("kill -CONT $first; wait $first; echo $?",
		"sidelock value set: nothing was written: lock paused is no longer held with token …, and the value …", "76")
	term.do("sidelock value get paused; echo", "of the next run")
}

func TestResumeScript_Checkpoint_IsNeverEvaluated(t *testing.T) {
	t.Parallel()
	term := openTerminal(t, testcluster.Start(t, 1), testcluster.PathWithSidelock(t))
	term.do(`resume() { sidelock value set -- rows "$1" && sidelock run rows -- ./resume.sh 11 "$2"; echo "exit $?"; }`)
	for _, value := range []string{"1+1", "last", "-1", "0x1", "1 ", "9223372036854775807", "18446744073709551617"} {
		term.do("resume '"+value+"' false", "the checkpoint is not a step number", "exit 1")
	}
	term.do("resume 010 echo", "11", "exit 0")
	term.do("resume 09 echo", "10", "11", "exit 0")
	term.do("resume 999999999999999999 false", "exit 0")
}
