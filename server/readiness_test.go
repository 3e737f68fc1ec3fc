package server

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode"
)

func TestReadiness_NodeBecomesReady_LogsURLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		began := time.Now()
		status := func() raftnode.Status { return raftnode.Status{Ready: time.Since(began) >= time.Second} }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		reportReadiness(ctx, slog.New(slog.NewTextHandler(&log, nil)), "http://localhost:5625", status)
		if text := log.String(); strings.Count(text,
			"msg=ready api=http://localhost:5625 page=http://localhost:5625/ui\n") != 1 {
			t.Errorf("logged %q", text)
		}
		if time.Since(began) != time.Minute {
			t.Errorf("returned after %s, want 1m, when its context is done", time.Since(began))
		}
	})
}
