package replica

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// Every shutdown closes connections that raft is reading from, which is not worth a warning.
func TestRaftLogger_TransportShutdown_IsNotAWarning(t *testing.T) {
	var log bytes.Buffer
	l := newRaftLogger(slog.New(slog.NewTextHandler(&log, nil)))
	l.Error("failed to decode incoming command", "error", raft.ErrTransportShutdown)
	if log.Len() > 0 {
		t.Errorf("%s", &log)
	}
	l.Error("failed to decode incoming command", "error", errors.New("broken"))
	if !strings.Contains(log.String(), "level=WARN") {
		t.Errorf("an unrelated error was not logged as a warning: %s", &log)
	}
}
