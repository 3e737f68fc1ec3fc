// Package probe requests the status of another node. Probes work before either node has joined a cluster, and between
// nodes of different clusters.
package probe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Timeout limits one probe and its response. It is extended by the round-trip allowance; see [peer.Mux.WithRTTAllowance].
const Timeout = 2 * time.Second

const maxMessageBytes = 1 << 20 // maximum size of a probe or its response, which lists each address twice

// Report is the response to a probe. It contains the node's bootstrap status, Raft leader and health.
type Report struct {
	bootstrap.Status
	Leader *RaftLeader `json:"leader,omitempty"` // nil if the node knows of no leader
	Health Health      `json:"health"`
	// ReachesLeader reports whether the node can forward requests to a Raft leader. Unlike Leader, a proxy sets it too.
	ReachesLeader bool `json:"reaches_leader,omitempty"`
}

// Health is the cluster's health as seen by the probed node. It is the summary that `sidelock status` shows.
type Health struct {
	State   string `json:"state"` // empty if the node has no cluster
	Message string `json:"message"`
}

// RaftLeader describes the Raft leader as reported by the probed node.
type RaftLeader struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Term    uint64 `json:"term"`
}

// Result is the result of probing one address. Hello and Report are valid only if Err is nil.
type Result struct {
	Addr   string
	Hello  peer.Hello
	Report Report
	Err    error
}

// Send probes the node at addr and returns that node's report. self is the caller's bootstrap status, which is sent
// with the probe. A caller that only wants to observe passes the zero Status, so that the probed node neither
// counts it as a bootstrap candidate nor stores its address. `sidelock init` sets only GivesInit.
func Send(ctx context.Context, mux *peer.Mux, addr string, self bootstrap.Status) Result {
	res := Result{Addr: addr}
	ctx, cancel := context.WithTimeout(ctx, mux.WithRTTAllowance(Timeout))
	defer cancel()
	conn, hello, err := mux.DialAddr(ctx, peer.KindProbe, addr)
	res.Hello, res.Err = hello, err
	if err != nil {
		return res
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	err = conn.SetDeadline(deadline)
	if err == nil {
		err = json.NewEncoder(conn).Encode(self)
	}
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessageBytes)).Decode(&res.Report)
	}
	if err != nil {
		res.Err = fmt.Errorf("probe %s: %w", addr, err)
	}
	return res
}

// Serve handles one probe on conn. It reads the probing node's bootstrap status, passes it to the report function, and
// sends back the resulting Report.
func Serve(mux *peer.Mux, conn net.Conn, report func(remote bootstrap.Status) Report) {
	if conn.SetDeadline(time.Now().Add(mux.WithRTTAllowance(Timeout))) != nil {
		return
	}
	var remote bootstrap.Status
	if json.NewDecoder(io.LimitReader(conn, maxMessageBytes)).Decode(&remote) != nil {
		return // the caller is not a sidelock node or has disconnected
	}
	// Ignore a write error: it means that the probing node has disconnected, and that node will probe again.
	_ = json.NewEncoder(conn).Encode(report(remote))
}

// NewObserver returns a Mux for the probes of a program that is not a node. It never listens, and has no node ID, so that
// the nodes do not record it. name appears in their messages. An empty clusterName matches any cluster, unless the
// credentials have a name. The caller must close the Mux.
func NewObserver(security peer.Security, name, clusterName string) (*peer.Mux, error) {
	return peer.Listen(peer.Config{
		Network:  dialOnlyNetwork{},
		Security: security,
		Identity: func() peer.Identity {
			return peer.Identity{Name: name, ClusterName: cmp.Or(security.ClusterName(), clusterName)}
		},
	})
}

// dialOnlyNetwork dials over TCP and never listens.
type dialOnlyNetwork struct{ peer.DisabledNetwork }

func (dialOnlyNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(peer.TCPNetwork).Dial(ctx, addr)
}
