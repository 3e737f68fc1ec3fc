package history

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRecorder_ExtendedPastNextGrant_IsViolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		extend := r.StartInterval("job", "web-0", 1)
		time.Sleep(time.Second)
		extend()
		r.StartInterval("job", "web-1", 2)
		if found := CheckExclusive(r.Intervals()); len(found) != 0 {
			t.Fatalf("got %v for a correct handover", found)
		}
		time.Sleep(time.Second)
		extend()
		found := CheckExclusive(r.Intervals())
		if len(found) != 1 {
			t.Fatalf("got %v, want one violation", found)
		}
		for _, want := range []string{"granted 1s before", "web-0 held job with token 1", "web-1 held job with token 2"} {
			if !strings.Contains(found[0].Error(), want) {
				t.Errorf("the message does not contain %q: %v", want, found[0])
			}
		}
	})
}
