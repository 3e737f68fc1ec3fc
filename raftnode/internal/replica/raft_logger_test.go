package replica

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestRaftLogger_Error_IsAWarning(t *testing.T) {
	var log bytes.Buffer
	l := newRaftLogger(slog.New(slog.NewTextHandler(&log, nil)))
	l.Error("failed to decode Raft request", "error", errors.New("broken"))
	if !strings.Contains(log.String(), "level=WARN") {
		t.Errorf("the error was not logged as a warning: %s", &log)
	}
}
