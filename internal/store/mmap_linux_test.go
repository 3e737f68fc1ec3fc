package store

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// Files in /proc cannot be memory-mapped, like those in the shared folders of virtual machines.
func TestCheckMap_NoMmapSupport_ReturnsErrNoMap(t *testing.T) {
	f, err := os.Open("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	err = &DiskError{File: "raft.db", Err: CheckMap(f)}
	if !errors.Is(err, ErrNoMap) || !strings.Contains(err.Error(), "--data-dir") {
		t.Error(err)
	}
	here, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	if err := CheckMap(here); err != nil {
		t.Error(err)
	}
}
