package config

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestAuthFile_WorldReadable_IsLogged(t *testing.T) {
	for mode, warned := range map[os.FileMode]bool{0o600: false, 0o644: true} {
		file := filepath.Join(t.TempDir(), "keys.yaml")
		if err := os.WriteFile(file, []byte(apitest.AuthFile), mode); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		cfg := Serve{APIAuthFile: file}
		if _, err := cfg.LoadAPIKeys(t.Context(), slog.New(slog.NewTextHandler(&log, nil))); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(log.String(), "chmod 600"); got != warned {
			t.Errorf("mode %v: %q", mode, log.String())
		}
	}
}
