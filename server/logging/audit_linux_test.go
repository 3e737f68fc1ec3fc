package logging

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/server/config"
)

func TestAuditLog_Rotated_ContinuesInNewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	s := &config.Serve{AuditLog: path, Node: "n1"}
	var log bytes.Buffer
	flush, err := OpenAuditLog(s, nil, flushTimeout, New(&log, "info", FormatText))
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
	path := filepath.Join(t.TempDir(), "audit")
	if err := os.WriteFile(path, []byte(`{"msg":"gra`), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &config.Serve{AuditLog: path}
	flush, err := OpenAuditLog(s, nil, flushTimeout, New(io.Discard, "info", FormatText))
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
	s := &config.Serve{AuditLog: "/dev/full"}
	var log bytes.Buffer
	flush, err := OpenAuditLog(s, nil, flushTimeout, New(&log, "info", FormatText))
	if err != nil {
		t.Fatal(err)
	}
	s.AuditLogger.Info("granted")
	flush()
	if !strings.Contains(log.String(), "failed to write audit log") || s.AuditRecordsDropped() != 1 {
		t.Errorf("%d lost: %s", s.AuditRecordsDropped(), log.String())
	}
}

// openTestAuditLog opens an audit log at path, or on stdout if path is "-". It must run in fake time.
func openTestAuditLog(t *testing.T, path string, stdout io.Writer) *config.Serve {
	t.Helper()
	s := &config.Serve{AuditLog: path, Alarms: new(alarm.Set)}
	closeLog, err := OpenAuditLog(s, stdout, flushTimeout, New(io.Discard, "info", FormatText))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closeLog)
	return s
}

// wantAuditState lets the audit log settle, and checks its count of dropped records and its alarms.
func wantAuditState(t *testing.T, s *config.Serve, dropped int64, types ...alarm.Type) {
	t.Helper()
	time.Sleep(time.Minute)
	var got []alarm.Type
	for _, a := range s.Alarms.Active() {
		got = append(got, a.Type)
	}
	if s.AuditRecordsDropped() != dropped || !slices.Equal(got, types) {
		t.Errorf("got %d dropped records and alarms %v, want %d and %v", s.AuditRecordsDropped(), got, dropped, types)
	}
}

func TestAuditLog_ReopenFails_CountsRecordsOnceOldFileIsDeleted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	synctest.Test(t, func(t *testing.T) {
		s := openTestAuditLog(t, path, nil)
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		must(errors.Join(os.Rename(path, path+".1"), os.Mkdir(path, 0o700))) // even root cannot open a directory
		s.AuditLogger.Info("reaches the old file")
		wantAuditState(t, s, 0, alarm.AuditLogUnwritable)
		must(os.Remove(path + ".1"))
		s.AuditLogger.Info("lost")
		s.AuditLogger.Info("lost")
		wantAuditState(t, s, 2, alarm.AuditLogUnwritable, alarm.AuditRecordsDropped)
		must(os.Remove(path))
		wantAuditState(t, s, 2, alarm.AuditRecordsDropped) // recovers without a new record
		time.Sleep(auditDropAlarmTTL)
		wantAuditState(t, s, 2)
		if text, _ := os.ReadFile(path); strings.Count(string(text), "\n") != 1 || !strings.Contains(string(text), `"count":2`) {
			t.Errorf("got %q, want one record that marks the gap", text)
		}
	})
}

func TestAuditLog_StdoutDeleted_CountsRecords(t *testing.T) {
	stdout, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	if err != nil {
		t.Fatal(err)
	}
	defer stdout.Close()
	synctest.Test(t, func(t *testing.T) {
		s := openTestAuditLog(t, "-", stdout)
		if err := os.Remove(stdout.Name()); err != nil {
			t.Fatal(err)
		}
		s.AuditLogger.Info("lost")
		wantAuditState(t, s, 1, alarm.AuditLogUnwritable, alarm.AuditRecordsDropped)
	})
}

func TestAuditLog_WriteBlocks_RaisesAlarmUntilItCompletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, stdout := io.Pipe()
		defer stdout.Close()
		s := openTestAuditLog(t, "-", stdout)
		s.AuditLogger.Info("granted")
		wantAuditState(t, s, 0, alarm.AuditLogUnwritable)
		go func() { _, _ = io.Copy(io.Discard, reader) }()
		wantAuditState(t, s, 0)
	})
}
