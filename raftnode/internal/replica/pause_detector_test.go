package replica

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPauseDetector_ClockJump_IsLoggedOnceAndExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		start, stopped := time.Now(), time.Duration(0)
		boot := func() time.Duration { return time.Since(start) + stopped }
		p := NewPauseDetector(boot, slog.New(slog.NewTextHandler(&log, nil)))
		go p.Run(t.Context())
		time.Sleep(time.Minute)
		synctest.Wait()
		if log.Len() > 0 {
			t.Errorf("without a pause: %s", &log)
		}
		during := boot() + 10*time.Second
		stopped = 27 * time.Second
		if reason := p.ExplainMissedDeadline(during); reason != "its sidecar was paused for 27s" || p.SinceLastPause() != 0 {
			t.Errorf("%q, awake for %v", reason, p.SinceLastPause())
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if reason := p.ExplainMissedDeadline(boot()); reason != "" || p.SinceLastPause() != time.Minute {
			t.Errorf("a minute later: %q, awake for %v", reason, p.SinceLastPause())
		}
		if strings.Count(log.String(), "level=WARN") != 1 || !strings.Contains(log.String(), "for=27s") {
			t.Errorf("the log: %s", &log)
		}
	})
}
