package logging

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The logger of serve bounds its output no matter which code is looping.
func TestLog_RetryLoop_IsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := New(&out, "info", FormatText)
		for i := range 532 {
			log.With("node", "n1").Warn("cannot reach the peer", "try", i, "err", fmt.Errorf("port %d is closed", i))
		}
		log.Warn("cannot reach the peer", "code", "wrong_cluster")
		log.Info("forced release")
		if lines := strings.Count(out.String(), "\n"); lines != maxLogRepeats+2 {
			t.Errorf("%d lines:\n%s", lines, out.String())
		}
		log.Warn("cannot reach the peer", "err", "port 1 is closed")
		time.Sleep(logRepeatWindow)
		log.Warn("cannot reach the peer", "err", "port 1 is closed")
		if !strings.Contains(out.String(), "not_logged=522") {
			t.Errorf("the missing lines are not counted:\n%s", out.String())
		}
	})
}

func TestLog_NoisyCaller_DoesNotHideOthers(t *testing.T) {
	var out bytes.Buffer
	log := New(&out, "info", FormatJSON)
	for range maxLogRepeats + 1 {
		log.With("key", "intern", "from", "10.0.0.7").Warn("rejected", "code", "forbidden")
	}
	log.With("key", "payroll", "from", "10.0.0.7").Warn("rejected", "code", "forbidden")
	log.With("from", "10.0.0.8").Warn("rejected", "code", "forbidden")
	if lines := strings.Count(out.String(), "\n"); lines != maxLogRepeats+2 {
		t.Errorf("%d lines:\n%s", lines, out.String())
	}
}

func TestLog_DurationInJSON_HasUnit(t *testing.T) {
	var out strings.Builder
	New(&out, "info", FormatJSON).Info("waiting", "timeout", 15*time.Second)
	if !strings.Contains(out.String(), `"timeout":"15s"`) {
		t.Errorf("got %s", out.String())
	}
}

func TestLog_JoinedErrors_AreOneLine(t *testing.T) {
	for _, format := range []string{FormatText, FormatJSON} {
		var out bytes.Buffer
		New(&out, "info", format).Info("stopping", "err", errors.Join(errors.New("no disk"), errors.New("no peer")))
		if !strings.Contains(out.String(), `"no disk; no peer"`) {
			t.Errorf("%s: %s", format, out.String())
		}
	}
}
