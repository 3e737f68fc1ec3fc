package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/server/config"
)

func TestAuditLog_Rotated_ContinuesInNewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	s := serveCommand{Serve: config.Serve{AuditLog: path, Node: "n1"}}
	var log bytes.Buffer
	flush, err := s.openAuditLog(&invocation{}, newLogger(&log, "info", LogFormatText))
	if err != nil {
		t.Fatal(err)
	}
	s.AuditLogger.Info("first")
	flush()
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	s.AuditLogger.Info("second")
	flush()
	for file, want := range map[string]string{path + ".1": "first", path: "second"} {
		if text, err := os.ReadFile(file); err != nil || strings.Count(string(text), "\n") != 1 ||
			!strings.Contains(string(text), `"msg":"`+want+`","node":"n1"}`) {
			t.Errorf("%s: %q %v", file, text, err)
		}
	}
	if log.Len() > 0 {
		t.Error(log.String())
	}
}

// A partial last line is left behind if the disk was full when the sidecar exited.
func TestAuditLog_PartialLastLine_StartsNewLine(t *testing.T) {
	path := writeTempFile(t, "audit", `{"msg":"gra`)
	s := serveCommand{Serve: config.Serve{AuditLog: path}}
	flush, err := s.openAuditLog(&invocation{}, newLogger(io.Discard, "info", LogFormatText))
	if err != nil {
		t.Fatal(err)
	}
	s.AuditLogger.Info("granted")
	flush()
	text, err := os.ReadFile(path)
	lines := strings.Split(string(text), "\n")
	if err != nil || len(lines) != 4 || !strings.HasSuffix(lines[1], `"msg":"records_dropped"}`) ||
		!strings.HasSuffix(lines[2], `"msg":"granted"}`) {
		t.Errorf("%q %v", text, err)
	}
}

func TestAuditLog_WriteFails_IsLoggedAndCounted(t *testing.T) {
	s := serveCommand{Serve: config.Serve{AuditLog: "/dev/full"}}
	var log bytes.Buffer
	flush, err := s.openAuditLog(&invocation{}, newLogger(&log, "info", LogFormatText))
	if err != nil {
		t.Fatal(err)
	}
	s.AuditLogger.Info("granted")
	flush()
	if !strings.Contains(log.String(), "failed to write audit log") || s.AuditRecordsDropped() != 1 {
		t.Errorf("%d lost: %s", s.AuditRecordsDropped(), log.String())
	}
}

func TestAuditLog_BadPath_IsRejected(t *testing.T) {
	for _, path := range []string{t.TempDir(), filepath.Join(t.TempDir(), "none", "audit")} {
		s := serveCommand{Serve: config.Serve{AuditLog: path}}
		if _, err := s.openAuditLog(&invocation{}, nil); err == nil || !strings.Contains(err.Error(), "--audit-log") ||
			!strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
