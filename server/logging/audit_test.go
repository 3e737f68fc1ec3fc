package logging

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/server/config"
)

func TestAuditLog_FrequentRejections_AreCountedExactly(t *testing.T) {
	for name, tt := range map[string]struct {
		callers, rejections int
		shutdown            bool
	}{
		"end of interval": {callers: 2, rejections: 200},
		"one suppressed":  {callers: 1, rejections: maxLogRepeats + 1},
		"shutdown":        {callers: 2, rejections: 200, shutdown: true},
		"full key table":  {callers: 1100, rejections: maxLogRepeats + 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				out, err := os.Create(filepath.Join(t.TempDir(), "audit"))
				if err != nil {
					t.Fatal(err)
				}
				defer out.Close()
				cfg := &config.Serve{AuditLog: "-"}
				closeLog, err := OpenAuditLog(cfg, out, time.Second, slog.New(slog.DiscardHandler))
				if err != nil {
					t.Fatal(err)
				}
				defer closeLog()
				want := map[int]int{}
				for uid := range tt.callers {
					for range tt.rejections {
						cfg.AuditLogger.With("uid", uid).Warn("rejected")
						want[uid]++
					}
				}
				if tt.shutdown {
					closeLog()
					wantRejections(t, out.Name(), want)
				}
				time.Sleep(logRepeatWindow)
				synctest.Wait()
				wantRejections(t, out.Name(), want)
				closeLog() // must not count them again
				wantRejections(t, out.Name(), want)
			})
		})
	}
}

// wantRejections checks how many rejections the audit log at path records or counts for each user ID.
func wantRejections(t *testing.T, path string, want map[int]int) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := map[int]int{}
	for line := range bytes.Lines(text) {
		var record struct {
			UID       int `json:"uid"`
			NotLogged int `json:"not_logged"`
		}
		if err := json.Unmarshal(line, &record); err != nil {
			t.Fatal(err)
		}
		got[record.UID] += 1 + record.NotLogged
	}
	if !maps.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}
