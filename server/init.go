package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/reload"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/server/config"
)

// This file has the two ways, besides the peer port, in which a node gets the permission to create a cluster. See ADR 9.

const (
	// initPermitPollInterval is how often a node without a cluster reads --init-permit-file.
	initPermitPollInterval = time.Second
	// maxInitPermitDuration keeps a file from permitting a new cluster at every start.
	maxInitPermitDuration = time.Hour
)

// probeFunc has the signature of [raftnode.Node.Probe].
type probeFunc func(init bool) probe.Report

// withInitEndpoint adds the endpoint of `sidelock init` to the handler of the admin socket. POST gives the permission,
// and GET only reports. It is not part of the API, and responds as the peer port does.
func withInitEndpoint(next http.Handler, probeNode probeFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != config.InitPath {
			next.ServeHTTP(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(probeNode(r.Method == http.MethodPost)) // fails only if the caller has left
	})
}

// permitFollower is the part of [raftnode.Node] that followInitPermit uses.
type permitFollower interface {
	Probe(init bool) probe.Report
	SetPermitExpiry(time.Time)
}

// followInitPermit passes the time in the file on to the node. It returns when ctx is done or the node has found a cluster,
// so that a process uses the file only once.
func followInitPermit(ctx context.Context, file string, node permitFollower, log *slog.Logger) {
	ticker := time.NewTicker(initPermitPollInterval)
	defer ticker.Stop()
	for logged := ""; node.Probe(false).ClusterID == ""; {
		expiresAt, err := readInitPermit(file, time.Now())
		if err != nil && err.Error() != logged {
			logged = err.Error()
			log.Warn("ignoring --init-permit-file", "file", file, "err", err)
		}
		node.SetPermitExpiry(expiresAt)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// readInitPermit returns the time until which the file permits a new cluster. It is zero for a missing or empty file, and
// after an error.
func readInitPermit(file string, now time.Time) (time.Time, error) {
	content, err := reload.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, err
	}
	text := strings.TrimSpace(string(content))
	if text == "" {
		return time.Time{}, nil
	}
	until, err := time.Parse(time.RFC3339, text)
	switch {
	case err != nil: // the error would quote the file, which may be a secret that was named by mistake
		return time.Time{}, errors.New("the file must hold only a time, such as 2027-01-05T14:30:00Z")
	case until.Sub(now) > maxInitPermitDuration:
		return time.Time{}, fmt.Errorf("%s is more than an hour ahead of this machine's clock", text)
	}
	return until, nil
}
