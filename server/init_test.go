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
	if permitted, err := readInitPermit(file, now); permitted || err != nil {
		t.Errorf("a missing file: %v, %v", permitted, err)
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
		permitted, err := readInitPermit(file, now)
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
		permits := 0
		followInitPermit(t.Context(), file, func(init bool) (r probe.Report) {
			if init {
				permits++
			}
			if permits == 3 {
				r.ClusterID = "c_1"
			}
			return r
		}, slog.New(slog.DiscardHandler))
		if permits != 3 {
			t.Errorf("gave the permission %d times, want 3", permits)
		}
	})
}
