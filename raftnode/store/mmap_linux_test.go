package store

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// Files in /proc cannot be memory-mapped, like those in the shared folders of virtual machines.
func TestCheckMmapSupport_Unsupported_ReturnsError(t *testing.T) {
	f, err := os.Open("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	err = &DiskError{File: "raft.db", Err: CheckMmapSupport(f)}
	if !errors.Is(err, ErrMmapUnsupported) || !strings.Contains(err.Error(), "--data-dir") {
		t.Error(err)
	}
	here, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	if err := CheckMmapSupport(here); err != nil {
		t.Error(err)
	}
}
