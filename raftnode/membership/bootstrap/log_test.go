package bootstrap

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// At startup no node has looked up --join yet, and that transient reason must not be logged.
func TestLogWaitReason_Startup_SkipsTransientReasons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind("a:1", "b:1"), ExpectedNodes: 2, Voters: 2,
			Logger: slog.New(slog.NewTextHandler(&log, nil))}, &recordingStore{}, stubProber{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = f.Run(ctx)
		if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "b:1: unreachable") {
			t.Errorf("%s", &log)
		}
	})
}

// alternatingProber fails as dials to the address of a deleted pod do.
type alternatingProber struct{ calls atomic.Int64 }

func (p *alternatingProber) Probe(context.Context, string, Status) (Status, error) {
	if p.calls.Add(1)%3 == 0 {
		return Status{}, errors.New("no route to host")
	}
	return Status{}, errors.New("i/o timeout")
}

func TestLogWaitReason_NetworkErrorAlternates_IsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind("a:1", "b:1"), ExpectedNodes: 2, Voters: 2,
			Logger: slog.New(slog.NewTextHandler(&log, nil))}, &recordingStore{}, new(alternatingProber))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = f.Run(ctx)
		if n := strings.Count(log.String(), "b:1: unreachable"); n != 1 {
			t.Errorf("logged %d times: %s", n, &log)
		}
	})
}
