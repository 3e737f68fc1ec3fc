// Package doctor finds problems that keep a sidecar from starting or from reaching its peers:
// `sidelock doctor`. For the state of a running group see `sidelock status`, `sidelock members` and
// the metrics. It is not for other modules: any release may change it.
//
// Checks are safe beside a running sidecar. They repair nothing, leave no file, and leave no trace
// at the peers.
package doctor

import (
	"context"
	"fmt"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/server/config"
)

// Verdict says how bad a finding is.
type Verdict string

// The verdicts.
const (
	OK   Verdict = "ok"
	Warn Verdict = "warn" // the sidecar works, and something needs attention
	Fail Verdict = "fail" // the sidecar does not work
)

// Check names what was examined.
type Check string

// The checks, in the order in which they are made. Package cli makes the first.
const (
	Configuration  Check = "configuration"
	DataDir        Check = "data-dir"
	Disk           Check = "disk"
	OpenFiles      Check = "open-files"
	PeerTrust      Check = "peer-trust"
	APICertificate Check = "api-certificate"
	APIKeys        Check = "api-keys"
	Port           Check = "port"
	Join           Check = "join"
	Peer           Check = "peer"
	Group          Check = "group" // as a peer sees it, in the words of `sidelock status`
)

// Finding is the outcome of one check.
type Finding struct {
	Check   Check
	Subject string // an address or a flag, where a check has several outcomes
	Verdict Verdict
	Found   string
	Do      string // what to do; empty if Found says that, or if all is well
}

// examination holds what the checks have learnt so far.
type examination struct {
	cfg     config.Serve
	release string // of this program
	found   func(Finding)

	data     store.Inspection // of the data directory; InUse means that a sidecar runs
	sizes    map[string]int   // members of each cluster, by the answers of its sidecars
	security peer.Security    // nil if the secret or the certificates cannot be used: then no peer is visited
}

// Examine makes all checks of a sound configuration and calls found with each finding, from one
// goroutine. It returns early when ctx ends.
func Examine(ctx context.Context, cfg config.Serve, release string, found func(Finding)) {
	ctx, stop := context.WithCancel(ctx) // peerTrust follows files until then
	defer stop()
	d := &examination{cfg: cfg, release: release, found: found}
	for _, check := range []func(context.Context){d.dataDir, d.disk, d.openFiles, d.peerTrust, d.apiCertificate, d.apiKeys,
		d.ports, d.peers} {
		if ctx.Err() == nil {
			check(ctx)
		}
	}
}

func (d *examination) ok(c Check, subject, format string, args ...any) {
	d.found(Finding{Check: c, Subject: subject, Verdict: OK, Found: fmt.Sprintf(format, args...)})
}

func (d *examination) warn(c Check, do, format string, args ...any) {
	d.found(Finding{Check: c, Verdict: Warn, Found: fmt.Sprintf(format, args...), Do: do})
}

func (d *examination) fail(c Check, subject, do, format string, args ...any) {
	d.found(Finding{Check: c, Subject: subject, Verdict: Fail, Found: fmt.Sprintf(format, args...), Do: do})
}
