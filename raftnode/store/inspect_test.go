package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// describeTree returns the names, modes, sizes, modification times and content hashes of everything in a directory.
func describeTree(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		fmt.Fprintln(&b, path, info.Mode(), info.Size(), info.ModTime())
		if e.Type().IsRegular() {
			fmt.Fprintf(&b, "%x\n", sha256.Sum256(mustReadFile(t, path)))
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return b.String()
}

func TestInspect_ModifiesNothing(t *testing.T) {
	missing, empty, sound := filepath.Join(t.TempDir(), "none"), t.TempDir(), t.TempDir()
	createFullDir(t, sound)
	for what, dir := range map[string]string{"missing": missing, "empty": empty, "sound": sound} {
		before := describeTree(t, dir)
		in, err := Inspect(dir, "1.0.0")
		if err != nil || in.Uninitialized != (dir != sound) || in.InUse {
			t.Errorf("%s: %+v, %v", what, in, err)
		}
		if after := describeTree(t, dir); after != before {
			t.Errorf("%s: it was\n%s\nand is\n%s", what, before, after)
		}
	}
	d, _ := mustOpen(t, sound)
	in, err := Inspect(sound, "1.0.0")
	if err != nil || !in.InUse || in.HolderPID != os.Getpid() || in.NodeID != d.NodeID() ||
		in.Membership.ClusterID != "cluster" {
		t.Errorf("Inspect of a directory in use = %+v, %v", in, err)
	}
	mustClose(t, d)
	if in, err := Inspect(sound, "1.0.0"); err != nil || in.InUse {
		t.Errorf("Inspect of a closed directory = %+v, %v", in, err)
	}
	mustOpen(t, sound) // Inspect has left no lock behind
}

func TestInspect_UnfinishedRecovery_IsReported(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 130)
	d := mustOpenOffline(t, path)
	if err := d.beginRecovery("new", 2); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	var unfinished *UnfinishedRecoveryError
	if _, err := Inspect(path, "1.0.0"); !errors.As(err, &unfinished) {
		t.Errorf("%v", err)
	}
}
