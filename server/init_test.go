package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/probe"
)

func TestReadInitPermit_PermitsOnlyUntilNearTime(t *testing.T) {
	now := time.Date(2027, 1, 5, 14, 0, 0, 0, time.UTC)
	file := filepath.Join(t.TempDir(), "permit")
	if until, err := readInitPermit(file, now); !until.IsZero() || err != nil {
		t.Errorf("a missing file: %v, %v", until, err)
	}
	for content, want := range map[string]struct {
		permitted bool
		err       string
	}{
		"2027-01-05T14:30:00Z":          {permitted: true},
		"2027-01-05T15:30:00+01:00\r\n": {permitted: true},
		"2027-01-05T14:00:00Z\n":        {},
		"\n":                            {},
		"2027-01-05T15:00:01Z":          {err: "more than an hour ahead"},
		"hunter2":                       {err: "must hold only a time"},
	} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		until, err := readInitPermit(file, now)
		permitted := until.After(now)
		if permitted != want.permitted || (err != nil) != (want.err != "") ||
			err != nil && (!strings.Contains(err.Error(), want.err) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%q: %v, %v; want %+v", content, permitted, err, want)
		}
	}
}

func TestFollowInitPermit_NodeFindsCluster_StopsForGood(t *testing.T) {
	file := filepath.Join(t.TempDir(), "permit")
	synctest.Test(t, func(t *testing.T) {
		if err := os.WriteFile(file, []byte(time.Now().Add(time.Minute).Format(time.RFC3339)), 0o600); err != nil {
			t.Fatal(err)
		}
		node := &fakeFollower{}
		followInitPermit(t.Context(), file, node, slog.New(slog.DiscardHandler))
		if node.permits != 3 {
			t.Errorf("gave the permission %d times, want 3", node.permits)
		}
	})
}

// fakeFollower finds a cluster after its third permit.
type fakeFollower struct{ permits int }

func (f *fakeFollower) SetPermitExpiry(at time.Time) {
	if at.After(time.Now()) {
		f.permits++
	}
}

func (f *fakeFollower) Probe(bool) (r probe.Report) {
	if f.permits == 3 {
		r.ClusterID = "c_1"
	}
	return r
}
