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

// TestDamagedSnapshotEndsTheNodeWithItsName (P19): it is found when the state is loaded, and
// neither an older one nor an empty state takes its place. Nor is a directory recovered by it.
func TestDamagedSnapshotEndsTheNodeWithItsName(t *testing.T) {
	damages := map[string]func([]byte) []byte{
		"a flipped bit": func(b []byte) []byte { b[len(b)/2] ^= 4; return b },
		"cut off":       func(b []byte) []byte { return b[:len(b)/2] },
	}
	for what, damage := range damages {
		t.Run(what, func(t *testing.T) {
			var dir, newest string
			inFakeTime(t, 1, func(w *world) {
				h := w.hosts[0]
				for round := range 3 {
					for i := range 40 {
						who := fmt.Sprintf("r%d-%d", round, i)
						w.mustHold(h, lockCommand("l", who, time.Hour, 1))
						w.mustRelease(h, "l", who)
					}
					w.sleep(2 * time.Second)
				}
				h.stop()
				files, err := filepath.Glob(filepath.Join(h.dir, "snapshots", "*", "state.bin"))
				if err != nil || len(files) < 2 {
					t.Fatalf("%d snapshots: %v", len(files), err)
				}
				dir, newest = h.dir, slices.MaxFunc(files, func(a, b string) int { return cmp.Compare(endOf(t, a), endOf(t, b)) })
				b, err := os.ReadFile(newest)
				if err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(newest, damage(b), 0o600); err != nil {
					t.Fatal(err)
				}
				if _, err := Recover(h.dir, "test", yes); err == nil || !strings.Contains(err.Error(), newest) {
					t.Errorf("recover: %v", err)
				}
			}, func(w *world) { w.tune = small })
			mustFail(t, dir, newest)
		})
	}
}

// endOf returns the index at which a snapshot ends, by the name of its directory.
func endOf(t *testing.T, file string) (index int) {
	t.Helper()
	term := 0
	if _, err := fmt.Sscanf(filepath.Base(filepath.Dir(file)), "%d-%d-", &term, &index); err != nil {
		t.Fatal(err)
	}
	return index
}

// mustFail starts a node that cannot: it is refused, or ends, with words.
func mustFail(t *testing.T, dir, words string) {
	t.Helper()
	net := simnet.New()
	defer net.Close()
	said := make(chan error, 1)
	n, err := Open(Config{DataDir: dir, Name: "n1", PeerAddr: "n1:1", Advertise: "n1:1", ClusterSize: 1, Voters: 1},
		Deps{Logger: slog.New(slog.DiscardHandler), Recorder: noRecorder{}, Network: net.Host("n1"), Fatal: func(err error) {
			select {
			case said <- err:
			default:
			}
		}})
	if err == nil {
		select {
		case err = <-said:
		case <-time.After(time.Minute):
			err = errors.New("it runs")
		}
		_ = n.abandon()
	}
	if !strings.Contains(err.Error(), words) || !strings.Contains(err.Error(), "move its whole data directory away") {
		t.Errorf("want %q and the way out: %v", words, err)
	}
	var corrupt *store.CorruptError
	if !errors.As(err, &corrupt) {
		t.Errorf("%T: %v", err, err)
	}
}
