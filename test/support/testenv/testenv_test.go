package testenv

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// recordingT records how a test was stopped, without stopping it.
type recordingT struct {
	testing.TB
	outcome string
}

func (r *recordingT) Fatalf(format string, args ...any) {
	r.outcome = "fail: " + fmt.Sprintf(format, args...)
}
func (r *recordingT) Skipf(format string, args ...any) {
	r.outcome = "skip: " + fmt.Sprintf(format, args...)
}

func TestRequire(t *testing.T) {
	for _, tt := range []struct{ noSkip, program, want string }{
		{"", os.Args[0], ""},
		{"1", os.Args[0], ""},
		{"", "no-such-program", "skip: no-such-program is not installed"},
		{"1", "no-such-program", "fail: no-such-program is not installed"},
	} {
		t.Setenv(noSkipVar, tt.noSkip)
		r := &recordingT{TB: t}
		Require(r, tt.program)
		if !strings.HasPrefix(r.outcome, tt.want) || (r.outcome == "") != (tt.want == "") {
			t.Errorf("Require(%q) with %s=%q: got %q, want %q", tt.program, noSkipVar, tt.noSkip, r.outcome, tt.want)
		}
	}
}
