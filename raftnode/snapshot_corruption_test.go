package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// A corrupt snapshot is detected when the state is loaded, and the node falls back neither to an older snapshot nor
// to an empty state (P19). Recovery does not use the snapshot either.
func TestSnapshot_Corrupt_FailsStartupAndNamesFile(t *testing.T) {
	damages := map[string]func([]byte) []byte{
		"a flipped bit": func(b []byte) []byte { b[len(b)/2] ^= 4; return b },
		"cut off":       func(b []byte) []byte { return b[:len(b)/2] },
	}
	for what, damage := range damages {
		t.Run(what, func(t *testing.T) {
			var dir, newest string
			runCluster(t, 1, func(tc *testCluster) {
				h := tc.hosts[0]
				for round := range 3 {
					for i := range 40 {
						who := fmt.Sprintf("r%d-%d", round, i)
						tc.mustAcquire(h, lockCommand("l", who, time.Hour, 1))
						tc.mustRelease(h, "l", who)
					}
					tc.sleep(2 * time.Second)
				}
				h.stop()
				files, err := filepath.Glob(filepath.Join(h.dir, "snapshots", "*", "state.bin"))
				if err != nil || len(files) < 2 {
					t.Fatalf("%d snapshots: %v", len(files), err)
				}
				dir, newest = h.dir, slices.MaxFunc(files, func(a, b string) int { return cmp.Compare(snapshotIndex(t, a), snapshotIndex(t, b)) })
				b, err := os.ReadFile(newest)
				if err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(newest, damage(b), 0o600); err != nil {
					t.Fatal(err)
				}
				if _, err := Recover(h.dir, "test", confirmRecovery); err == nil || !strings.Contains(err.Error(), newest) {
					t.Errorf("recover: %v", err)
				}
			}, func(tc *testCluster) { tc.tune = frequentSnapshots })
			mustFailToStart(t, dir, newest)
		})
	}
}

// snapshotIndex parses a snapshot's last index from the name of its directory.
func snapshotIndex(t *testing.T, file string) (index int) {
	t.Helper()
	term := 0
	if _, err := fmt.Sscanf(filepath.Base(filepath.Dir(file)), "%d-%d-", &term, &index); err != nil {
		t.Fatal(err)
	}
	return index
}

// mustFailToStart opens a node and checks that it fails, during or after Open, with a corruption error that contains
// want.
func mustFailToStart(t *testing.T, dir, want string) {
	t.Helper()
	net := simnet.New()
	defer net.Close()
	fatalErrs := make(chan error, 1)
	n, err := Open(Config{DataDir: dir, Name: "n1", PeerAddr: "n1:1", AdvertiseAddr: "n1:1", BootstrapExpect: 1, MaxVoters: 1},
		Deps{Logger: slog.New(slog.DiscardHandler), Recorder: nopRecorder{}, Clock: fakeClock{},
			Network: net.Host("n1"), Fatal: func(err error) {
				select {
				case fatalErrs <- err:
				default:
				}
			}})
	if err == nil {
		select {
		case err = <-fatalErrs:
		case <-time.After(time.Minute):
			err = errors.New("it runs")
		}
		_ = n.closeAbruptly()
	}
	if !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "move its whole data directory away") {
		t.Errorf("want %q and the remedy in the error, got: %v", want, err)
	}
	var corrupt *store.CorruptError
	if !errors.As(err, &corrupt) {
		t.Errorf("%T: %v", err, err)
	}
}
