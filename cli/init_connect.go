package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"

	"github.com/sidelock/sidelock/api/dialerr"
	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/server/config"
)

// This file has the two ways in which `sidelock init` reaches a node: its admin socket and its peer port.

// permanentProbeError is a failure that waiting does not correct. Any other may mean that the node is still starting.
type permanentProbeError struct{ error }

// connect returns a prober for the node that the flags select. It is valid until ctx is done.
func (c *initCommand) connect(ctx context.Context, inv *invocation) (stateProber, error) {
	switch {
	case c.Peer != "" && (inv.flags.OnCommandLine("data-dir") || inv.flags.OnCommandLine("server")):
		return nil, flags.UsageError("--peer cannot be combined with --data-dir or --server")
	case c.Peer != "":
		return c.connectToPeerPort(ctx, inv)
	}
	for _, flag := range []string{"peer-secret-file", "peer-tls-ca", "peer-tls-cert", "peer-tls-key"} {
		if inv.flags.OnCommandLine(flag) {
			return nil, inv.flags.Errorf(flag, "needs --peer, the address of a node")
		}
	}
	return c.connectToAdminSocket(inv)
}

func (c *initCommand) connectToPeerPort(ctx context.Context, inv *invocation) (stateProber, error) {
	if _, _, err := net.SplitHostPort(c.Peer); err != nil {
		return nil, inv.flags.Errorf("peer", "%v: use HOST:PORT, as in 10.0.0.1:5626", err)
	}
	cfg := config.Serve{PeerSecretFile: c.PeerSecretFile, PeerTLSCA: c.PeerTLSCA, PeerTLSCert: c.PeerTLSCert, PeerTLSKey: c.PeerTLSKey}
	if err := cfg.ValidatePeerCredentials(inv.flags, inv.env); err != nil {
		return nil, err
	}
	credentials, err := cfg.LoadPeerCredentials(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	var security peer.Security = peer.PlaintextSecurity{}
	if credentials != nil {
		security = credentials
	}
	port, err := probe.NewObserver(security, "sidelock init", "")
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { port.Close() })
	return func(ctx context.Context, init bool) (probe.Report, error) {
		r := probe.Send(ctx, port, c.Peer, bootstrap.Status{GivesInit: init})
		if r.Err != nil && port.DialStatus(c.Peer).RejectionMessage != "" {
			return r.Report, permanentProbeError{r.Err}
		}
		return r.Report, r.Err
	}, nil
}

// connectToAdminSocket selects the node as other administrative commands do: by --data-dir, by --server, or else by the
// settings of serve.
func (c *initCommand) connectToAdminSocket(inv *invocation) (stateProber, error) {
	dir, err := inv.configuredDataDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	if inv.flags.IsSet("server") && !inv.flags.OnCommandLine("data-dir") {
		dir = ""
	}
	var server *admin.Admin
	if dir == "" {
		if err := c.requireOneServer(inv, "without --data-dir or --peer, this command"); err != nil {
			return nil, err
		}
		if server, err = c.newOneShotClient(inv); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context, init bool) (r probe.Report, err error) {
		if dir == "" {
			dir, err = inv.askForDataDir(ctx, server)
		}
		if err == nil {
			r, err = probeAdminSocket(ctx, dir, init)
		}
		switch {
		case errors.Is(err, fs.ErrPermission):
			err = permanentProbeError{errors.New(errorText(err) + adminSocketAdvice)}
		case dialerr.Is(err):
			err = errors.New(errorText(err) + adminSocketAdvice + "; or pass --peer")
		}
		return r, err
	}, nil
}

// askForDataDir returns the data directory of the server, provided that it runs on this machine. If the default server
// does not tell, it returns the default directory of serve, provided that a node runs there.
func (inv *invocation) askForDataDir(ctx context.Context, server *admin.Admin) (string, error) {
	cluster, err := readLocal(ctx, inv, server.Cluster)
	if dir := orZero(orZero(cluster).Node.DataDir); dir != "" {
		local, err := probeAdminSocket(ctx, dir, false)
		switch {
		case err != nil:
			return "", err
		case local.ID != cluster.Node.ID:
			return "", permanentProbeError{fmt.Errorf("the node at %s runs on another machine: pass --peer", inv.serverURL)}
		}
		return dir, nil
	}
	if dir, _ := inv.findDataDir(""); !inv.flags.IsSet("server") && canDialAdminSocket(ctx, dir) {
		return dir, nil
	}
	if !dialerr.Is(err) && !errors.Is(err, errUnresponsive) {
		err = permanentProbeError{fmt.Errorf("the node at %s does not reveal its data directory: pass --data-dir or --peer",
			inv.serverURL)}
	}
	return "", err
}

// probeAdminSocket is a [stateProber] for the node that runs in dataDir.
func probeAdminSocket(ctx context.Context, dataDir string, init bool) (r probe.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, probe.Timeout)
	defer cancel()
	method := http.MethodGet
	if init {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+config.InitPath, nil)
	if err != nil {
		return r, err
	}
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dataDir, config.AdminSocketName))
	}}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return r, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return r, permanentProbeError{fmt.Errorf("the node responded with %s, so its release has no init: use an upgraded node", resp.Status)}
	}
	err = json.NewDecoder(resp.Body).Decode(&r)
	return r, err
}
