package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/peer/mtls"
	"github.com/sidelock/sidelock/internal/systemd"
	"github.com/sidelock/sidelock/internal/version"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/config"
	"github.com/sidelock/sidelock/server/fdlimit"
)

var _ raftnode.Recorder = (*metrics.Metrics)(nil)
var _ httpapi.Recorder = (*metrics.Metrics)(nil)

// Serve runs a node until ctx is done, then shuts it down gracefully and returns nil. It starts storage, the peer
// transport and HTTP in that order, and stops them in reverse. It returns an error if the node fails to start or hits
// a fatal error.
func Serve(ctx context.Context, cfg config.Serve, log *slog.Logger) error {
	reapOrphans()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	// Watch files until Serve returns, because the node still serves clients while it drains.
	watchCtx, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
	defer stopWatching()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	recorder := newMetrics(cfg.MetricsNames)
	peerTrust, err := cfg.PeerTrust(watchCtx, log)
	if err != nil {
		return err
	}
	keys, err := cfg.APIKeys(watchCtx, log)
	if err != nil {
		return err
	}
	cert, err := cfg.APICertificate(watchCtx, log)
	if err != nil {
		return err
	}
	security, expiries := peer.Security(peer.Plain{}), func() []mtls.Expiry { return cfg.APIExpiry(cert) }
	if peerTrust != nil {
		security, expiries = peerTrust, func() []mtls.Expiry { return append(peerTrust.Expiries(), cfg.APIExpiry(cert)...) }
	}
	dataDir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return err
	}
	files := fdlimit.Allocate(fdlimit.Limit())
	node, err := openNode(cfg, files, raftnode.Deps{
		Logger: log, Recorder: recorder, Security: security, Fatal: func(err error) { stopFatally(log, stop, err) },
		Certificates: func() (expired, soon string) {
			expired, soon = mtls.DescribeExpiries(time.Now(), expiries())
			return expired, cmp.Or(soon, keys.ExpiryWarning(time.Now()))
		},
	})
	if err != nil {
		return err
	}
	api := httpapi.New(httpapi.Config{Node: node, Recorder: recorder, Logger: log, Audit: cfg.Audit, AllowHosts: cfg.AllowHost,
		MetricsHandler: recorder.Handler(), Keys: keys, Version: version.Get().Version, DataDir: dataDir,
		Connections: files.Clients, DisableConsul: cfg.DisableConsulAPI})
	clients := admission.NewConnLimit(files.Clients, log)
	recorder.SetGaugeSource(gaugeSource{node, api, clients, files.Clients, cfg, expiries}.read)
	f := frontend{cfg: cfg, log: log, api: api, keys: keys, cert: cert, stop: stop}
	url, err := f.listen(node.EventListener(), clients, files.Ops)
	if err == nil {
		reportReadiness(ctx, log, url, node.Status)
		log.Info("stopping", "cause", context.Cause(ctx))
	}
	if err := errors.Join(err, fatalCause(ctx)); err != nil {
		return errors.Join(err, shutdown(node, f.servers))
	}
	drain(node, drainTimeout(len(node.Status().Members), cfg), log)
	if cfg.Ephemeral {
		leaveCluster(node, log)
	}
	return shutdown(node, f.servers)
}

// openNode opens the data directory and starts the node. If the peer port is disabled, it sets deps.Network
// accordingly.
func openNode(cfg config.Serve, files fdlimit.Budget, deps raftnode.Deps) (*raftnode.Node, error) {
	timing, err := raftnode.TimingByName(cfg.RaftTiming)
	if err != nil {
		return nil, err
	}
	if cfg.PeersClosed {
		deps.Network = peer.DisabledNetwork{}
		deps.Logger.Info("peer port is disabled", "hint",
			"without a peer secret, any local user could join and bypass API keys; set --peer-secret-file to enable it")
	}
	settings := lease.DefaultSettings().With(lease.Settings{MinTTL: timing.MinTTL, MaxLeases: uint64(cfg.MaxLeases),
		MaxBytes: uint64(cfg.MaxStateMiB) << 20})
	return raftnode.Open(raftnode.Config{
		DataDir: cfg.DataDir, Name: cfg.Node, PeerAddr: cfg.PeerAddr, Advertise: cfg.PeerAdvertise, Join: cfg.Join,
		ClusterName: cfg.ClusterName, BootstrapExpect: cfg.BootstrapExpect, BootstrapImmediately: cfg.BootstrapImmediately, JoinOnly: cfg.JoinOnly(),
		Voters: cfg.Voters, NonVoters: cfg.NonVoters, Proxy: cfg.IsProxy(),
		Ephemeral: cfg.Ephemeral, Zone: cfg.Zone, Timing: timing, Version: version.Get().Version,
		MaxPeerConns: files.Peers, Settings: settings,
	}, deps)
}

func newMetrics(names []string) *metrics.Metrics {
	v := version.Get()
	return metrics.New(prometheus.NewRegistry(), map[string]string{"version": v.Version, "commit": v.Commit,
		"goversion": v.Go, "raft": v.Raft}, names)
}

// reportReadiness reports the node's progress to systemd: what it is waiting for, that it is ready (as defined by
// /readyz), and finally that it is stopping. It logs url, the URL of the API, once the node is ready, and blocks
// until ctx is done.
func reportReadiness(ctx context.Context, log *slog.Logger, url string, status func() raftnode.Status) {
	defer notifySystemd(log, "STOPPING=1")
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for sent := ""; ; {
		st := status()
		if st.Ready {
			log.Info("ready", "api", url, "page", url+"/ui")
			notifySystemd(log, "READY=1\nSTATUS=ready")
			debug.FreeOSMemory() // release memory used only during startup
			<-ctx.Done()
			return
		}
		if st.NotReadyReason != sent {
			sent = st.NotReadyReason
			notifySystemd(log, "STATUS="+strings.ReplaceAll(sent, "\n", " ")) // a newline would start another variable
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// notifySystemd sends the node's state to a service manager that expects it (Type=notify). Errors are only logged,
// because the node works without systemd. No watchdog messages (WatchdogSec=) are sent: they would only prove that
// goroutines are running, and a hung disk already makes the process exit.
func notifySystemd(log *slog.Logger, state string) {
	if err := systemd.Notify(state); err != nil {
		log.Warn("failed to notify systemd", "err", err)
	}
}
