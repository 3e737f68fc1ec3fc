// Package probe asks a sidecar for its state. A probe works before the two sidecars belong to a
// group, and between groups.
package probe

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
)

// Timeout is how long a probe takes at most, see peer.Port.Within.
const Timeout = 2 * time.Second

const maxBytes = 256 << 10 // of a probe, and of its answer

// Report is the answer to a probe: the state of forming, and the Raft leader.
type Report struct {
	bootstrap.Status
	Leader *Leader `json:"leader,omitempty"` // nil if the sidecar knows none
	Health Health  `json:"health"`
}

// Health is the state of the group as the asked sidecar sees it, as in `sidelock status`.
type Health struct {
	State string `json:"state"`
	Says  string `json:"says"`
}

// Leader is a Raft leader, as another sidecar reports it.
type Leader struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Term    uint64 `json:"term"`
}

// Answer is the answer of one address. Hello and Report are valid only if Err is nil.
type Answer struct {
	Addr   string
	Hello  peer.Hello
	Report Report
	Err    error
}

// Send probes the sidecar at addr. mine is the state of the caller. If it is empty, the sidecar
// neither counts the caller as a candidate for a new group nor stores its address.
func Send(ctx context.Context, port *peer.Port, addr string, mine bootstrap.Status) Answer {
	a := Answer{Addr: addr}
	ctx, cancel := context.WithTimeout(ctx, port.Within(Timeout))
	defer cancel()
	conn, hello, err := port.DialAddr(ctx, peer.KindProbe, addr)
	a.Hello, a.Err = hello, err
	if err != nil {
		return a
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	err = conn.SetDeadline(deadline)
	if err == nil {
		err = json.NewEncoder(conn).Encode(mine)
	}
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxBytes)).Decode(&a.Report)
	}
	if err != nil {
		a.Err = fmt.Errorf("probe %s: %w", addr, err)
	}
	return a
}

// Serve answers one probe of a port with the result of report, which gets the state of the caller.
func Serve(port *peer.Port, conn net.Conn, report func(theirs bootstrap.Status) Report) {
	if conn.SetDeadline(time.Now().Add(port.Within(Timeout))) != nil {
		return
	}
	var theirs bootstrap.Status
	if json.NewDecoder(io.LimitReader(conn, maxBytes)).Decode(&theirs) != nil {
		return // not a sidecar, or it has disconnected
	}
	// An error means that the caller has disconnected. It will probe again.
	_ = json.NewEncoder(conn).Encode(report(theirs))
}
