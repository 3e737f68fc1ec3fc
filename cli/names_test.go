package cli

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestFormatName_AmbiguousOrInvisible_IsQuoted(t *testing.T) {
	for name, want := range map[string]string{
		`App\Jobs/zürich:42`: `App\Jobs/zürich:42`, "a ": `"a "`, "a,b": `"a,b"`, `"a"`: `"\"a\""`,
		"a\u200bb": `"a\u200bb"`, "a\u00a0b": `"a\u00a0b"`, "\x1b[2J": `"\x1b[2J"`,
		"a\u034f": `"a\u034f"`, "a\u3164": `"a\u3164"`, "a\ufe0f": `"a\ufe0f"`, "a\u2800": `"a\u2800"`,
		"a\U000e0100": `"a\U000e0100"`,
	} {
		if got := formatName(name); got != want {
			t.Errorf("formatName(%q) = %s, want %s", name, got, want)
		}
	}
}

func TestNameAsArgument_InShell_YieldsName(t *testing.T) {
	script, want := `last() { [ "$1" != -- ] || shift; printf '%s\n' "$#:$1"; }`, ""
	for _, name := range append([]string{"a\u200b1\u3164"}, apitest.UnusualNames...) {
		script, want = script+"; last "+nameAsArgument(name), want+"1:"+name+"\n"
	}
	if got, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput(); err != nil || string(got) != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, got, want)
	}
	if got := nameAsArgument("-x"); got != "-- -x" {
		t.Errorf("a name with a leading dash becomes %s", got)
	}
}

func TestRun_UnusualNames_ReachCommandUnambiguously(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	args := []string{"run", "--", "-a,b", "c d/e"}
	p := startSidelock(t, s, append(args, shellArgs(`echo "$SIDELOCK_LOCK|$SIDELOCK_HELD"`)...)...)
	h := s.nextStream(t)
	if got := h.form["names"]; !slices.Equal(got, args[2:]) {
		t.Errorf("requested %q", got)
	}
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, `-a,b\nc d/e\|lock/-a%2Cb/17 lock/c%20d%2Fe/17\n`)
	close(s.nextRelease(t).proceed)
	p.awaitExit()
}

func TestEnclosingRunFencingToken_UnusualNames_MatchExactly(t *testing.T) {
	outer := &holdRunner{kind: client.KindLock}
	inv := &invocation{env: environment{lockEnvVar: "a,b\nc", fencingTokenEnvVar: "9",
		heldGrantsEnvVar: outer.heldGrantEntry("x/y z", 7) + " " + outer.heldGrantEntry("p/1 lock/q", 8)}}
	for name, want := range map[string]uint64{"a,b": 9, "c": 9, "x/y z": 7, "a": 0, "x": 0, "x%2Fy%20z": 0, "p": 0, "q": 0} {
		if got, err := inv.enclosingRunFencingToken(name); got != want || err != nil {
			t.Errorf("%q: token %d, %v; want %d", name, got, err, want)
		}
	}
}

func TestAppendNames_QuotedItems_AreNotSplit(t *testing.T) {
	for text, want := range map[string]string{
		`a, b/c`: "a|b/c", `"a,b", " c ",d`: "a,b| c |d", `"a*",a"b`: `a*|a"b`, `"a\\b"`: `a\b`, `a\b`: `a\b`,
		`a*`: "a*", `a*b`: "", `a**`: "", `"a`: "", `"a"b`: "", `a,`: "", `"a",`: "",
	} {
		var got []string
		if err := appendNames(&got, text); (err != nil) != (want == "") || err == nil && strings.Join(got, "|") != want {
			t.Errorf("%s: got %q, %v; want %s", text, got, err, want)
		}
	}
}

func TestRun_NameBetweenTwoSeparators_NeedNotStartWithDash(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "--", "plain"}, shellArgs(`echo "$SIDELOCK_LOCK"`)...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, `plain\n`)
	close(s.nextRelease(t).proceed)
	p.wantExit(ExitOK)
}

func TestElect_NameWithColon_PrintsOnlyReasonOfLoss(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, "elect", "app: boss", "--ttl", longTTL.String())
	h := s.nextStream(t)
	h.grantLeadership(17, longTTL, longTTL)
	p.out.await(t, `leading`)
	h.send(`{"event":"lost","reason":"expired"}`)
	p.out.await(t, `(?m)  lost      "app: boss"  token 17  expired$`)
}

func TestConfigFile_MetricsNames_AreNamesOrPrefixes(t *testing.T) {
	got := mustServe(t, nil, "--config", writeConfigFile(t, `metrics-names: ["a,b", ' c', '"d*e"', "f,*"]`)).MetricsNames
	if want := []string{"a,b", " c", "d*e", "f,*"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	mustRejectServe(t, nil, []string{"--config", writeConfigFile(t, "metrics-names: [web.*.a]")},
		[]string{`"web.*.a" has a wildcard`})
}

// Any client of the lock can choose the job and the schedule that the advice repeats.
func TestDescribeRoundConflict_Advice_IsQuotedForShell(t *testing.T) {
	r := &runCommand{Job: "mine"}
	r.round.Name = "r1"
	mustContain(t, r.describeRoundConflict(&api.Round{Name: "r1", Job: "a'; b"}, nil), `add --job 'a'\''; b' to`)
	r.round.schedule = "mine"
	mustContain(t, r.describeRoundConflict(&api.Round{Schedule: "a'; b"}, nil), `--previous-schedule 'a'\''; b'`)
}
