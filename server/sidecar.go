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

// Serve runs one sidecar until ctx ends, then shuts it down in order and returns nil. It starts
// storage, then peers, then HTTP, and stops them in the reverse order. An error means that the
// sidecar could not start or had to stop.
func Serve(ctx context.Context, cfg config.Serve, log *slog.Logger) error {
	reapOrphans()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(garbagePercent)
	}
	// Files are watched until Serve returns: the sidecar still serves clients while it drains.
	watching, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
	defer stopWatching()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	meters := newMeters(cfg.MetricsNames)
	peerTrust, err := cfg.PeerTrust(watching, log)
	if err != nil {
		return err
	}
	keys, err := cfg.APIKeys(watching, log)
	if err != nil {
		return err
	}
	cert, err := cfg.APICertificate(watching, log)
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
	files := fdlimit.Divide(fdlimit.Limit())
	node, err := openNode(cfg, files, raftnode.Deps{
		Logger: log, Recorder: meters, Security: security, Fatal: func(err error) { stopFatally(log, stop, err) },
		Certificates: func() (ended, soon string) {
			ended, soon = mtls.DescribeEnds(time.Now(), expiries())
			return ended, cmp.Or(soon, keys.ExpireSoon(time.Now()))
		},
	})
	if err != nil {
		return err
	}
	api := httpapi.New(httpapi.Config{Node: node, Recorder: meters, Logger: log, Audit: cfg.Audit, AllowHosts: cfg.AllowHost,
		MetricsHandler: meters.Handler(), Keys: keys, Version: version.Get().Version, DataDir: dataDir,
		Connections: files.Clients, WithoutConsul: cfg.WithoutConsul})
	clients := admission.NewConnLimit(files.Clients, log)
	meters.Watch(gauges{node, api, clients, files.Clients, cfg, expiries}.read)
	f := frontend{cfg: cfg, log: log, api: api, keys: keys, cert: cert, stop: stop}
	url, err := f.listen(node.EventListener(), clients, files.Ops)
	if err == nil {
		reportReadiness(ctx, log, url, node.Status)
		log.Info("stopping", "why", context.Cause(ctx))
	}
	if err := errors.Join(err, fatalCause(ctx)); err != nil {
		return errors.Join(err, shutDown(node, f.servers))
	}
	drain(node, drainTimeout(len(node.Status().Members), cfg), log)
	if cfg.Ephemeral {
		leave(node, log)
	}
	return shutDown(node, f.servers)
}

// openNode opens the data directory and starts the node. It completes deps with the network.
func openNode(cfg config.Serve, files fdlimit.Shares, deps raftnode.Deps) (*raftnode.Node, error) {
	timing, err := raftnode.TimingByName(cfg.RaftTiming)
	if err != nil {
		return nil, err
	}
	if cfg.PeersClosed {
		deps.Network = peer.Closed{}
		deps.Logger.Info(
			"the peer port stays closed: without a peer secret every user of this machine could join and needed no API key; --peer-secret-file opens it")
	}
	settings := lease.DefaultSettings().With(lease.Settings{MinTTL: timing.MinTTL, MaxLeases: uint64(cfg.MaxLeases),
		MaxBytes: uint64(cfg.MaxStateMiB) << 20})
	return raftnode.Open(raftnode.Config{
		DataDir: cfg.DataDir, Name: cfg.Node, PeerAddr: cfg.PeerAddr, Advertise: cfg.PeerAdvertise, Join: cfg.Join,
		ClusterName: cfg.ClusterName, ClusterSize: cfg.ClusterSize, FormAtOnce: cfg.FormAtOnce, Existing: cfg.Existing(),
		Voters: cfg.Voters, Spares: cfg.Spares, Agent: cfg.Agent(),
		Ephemeral: cfg.Ephemeral, Zone: cfg.Zone, Timing: timing, Version: version.Get().Version,
		MaxPeerConns: files.Peers, Settings: settings,
	}, deps)
}

func newMeters(names []string) *metrics.Metrics {
	v := version.Get()
	return metrics.New(prometheus.NewRegistry(), map[string]string{"version": v.Version, "commit": v.Commit,
		"goversion": v.Go, "raft": v.Raft}, names)
}

// reportReadiness reports what the node waits for, then that it is ready, and that it stops when
// ctx ends. Ready means the same as at /readyz. url is that of the API. reportReadiness returns
// when ctx has ended.
func reportReadiness(ctx context.Context, log *slog.Logger, url string, status func() raftnode.Status) {
	defer notifySystemd(log, "STOPPING=1")
	ticker := time.NewTicker(readyPoll)
	defer ticker.Stop()
	for sent := ""; ; {
		st := status()
		if st.Ready {
			log.Info("ready", "api", url, "page", url+"/ui")
			notifySystemd(log, "READY=1\nSTATUS=ready")
			debug.FreeOSMemory() // only the start needed it
			<-ctx.Done()
			return
		}
		if st.NotReady != sent {
			sent = st.NotReady
			notifySystemd(log, "STATUS="+strings.ReplaceAll(sent, "\n", " ")) // a newline would begin another variable
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// notifySystemd sends the node's state to a service manager that waits for it (Type=notify). An error
// is only logged: the sidecar works without systemd. There are no watchdog messages (WatchdogSec=),
// because they would only prove that goroutines run. A disk that hangs ends the process without them.
func notifySystemd(log *slog.Logger, state string) {
	if err := systemd.Notify(state); err != nil {
		log.Warn("systemd cannot be told how this node fares", "err", err)
	}
}
