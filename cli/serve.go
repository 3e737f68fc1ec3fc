package cli

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/internal/systemd"
	"github.com/sidelock/sidelock/server/config"
)

// serveCommand is `sidelock serve`.
type serveCommand struct {
	config.Serve `env:""`
	noRoute      error // why there is no PeerAdvertise yet
}

const serveHelp = `Run a sidecar: one beside each copy of the application. Without flags, it shares
its locks with no other sidecar.

Jobs on several machines need one group. Run this on three machines. Only
--peer-addr differs, and --node if host names are equal:

  sidelock serve --cluster-name prod --peer-secret-file peer.secret \
      --peer-addr 10.0.0.1:5626 --cluster-size 3 \
      --join 10.0.0.1:5626,10.0.0.2:5626,10.0.0.3:5626

All have the same peer.secret, which is made once:

  (umask 077; openssl rand -base64 32 > peer.secret)

To try a group on one machine, run "sidelock dev".`

// Run checks the configuration as a whole and serves until a signal.
func (s *serveCommand) Run(c *call) error {
	if err := s.check(c); err != nil {
		return err
	}
	var log *slog.Logger
	lines := newAsyncWriter(c.stderr, maxBacklog, func(lost int) {
		log.Warn("log lines were dropped, because nobody read the log",
			"lines", lost)
	})
	defer lines.flush()
	log = newLogger(lines, s.LogLevel, s.LogFormat)
	for _, w := range s.Warnings {
		log.Warn(w)
	}
	closeAudit, err := s.openAudit(c, log)
	if err != nil {
		return err
	}
	defer closeAudit()
	// SIGPIPE comes from a log whose reader has gone. SIGHUP asks daemons to read their files again,
	// which a sidecar does by itself. Only if there is a terminal, SIGHUP means that it was closed.
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGHUP, syscall.SIGPIPE)
	defer signal.Stop(ignored)
	attached := context.Background()
	if c.host.terminal(c.stderr) {
		var stop func()
		attached, stop = signal.NotifyContext(attached, syscall.SIGHUP)
		defer stop()
	}
	ctx, release := untilSignal(attached, c.signals, func() {
		log.Warn("ending at once, without draining, because of a second signal")
		closeAudit()
		lines.flush()
		c.exit(ExitFailed)
	})
	defer release()
	if !s.awaitNetwork(ctx, c.host, log) {
		return nil
	}
	err = c.app.Serve(ctx, s.Serve, log)
	if err != nil && s.LogFormat == LogJSON { // programs that parse the log find the reason there
		log.Error("the sidecar has ended", "err", err)
		return exitWith(ExitFailed)
	}
	return err
}

// networkEvery is the interval between checks for a network.
const networkEvery = time.Second

// awaitNetwork waits until this machine has the addresses of the configuration. It returns false if ctx
// ends first. The network may come up late at boot, and systemd stops restarting a unit that fails too
// often.
func (s *serveCommand) awaitNetwork(ctx context.Context, h host, log *slog.Logger) bool {
	reason := s.missingAddress(h)
	if reason == nil {
		return true
	}
	log.Warn("waiting for the network", "reason", reason)
	_ = systemd.Notify("STATUS=waiting for the network: " + reason.Error()) // the log has it too
	repeat(ctx, networkEvery, func() bool {
		reason = s.missingAddress(h)
		return reason == nil
	})
	return reason == nil
}

// missingAddress returns an error if this machine has no address to advertise yet, or lacks one that the
// sidecar must listen on. It sets PeerAdvertise as soon as there is a route to others.
func (s *serveCommand) missingAddress(h host) error {
	for _, l := range s.listeners() {
		addr, err := netip.ParseAddrPort(*l.text)
		if err == nil && !addr.Addr().IsLoopback() && !h.assigned(addr.Addr()) { // no host: every interface
			return fmt.Errorf("this machine does not have the address of --%s %s; if it is wrong, correct it", l.flag, addr)
		}
	}
	if s.noRoute != nil {
		s.advertiseOutgoing(h)
	}
	return s.noRoute
}

// dataDir returns the directory that --data-dir names. The default is in the XDG state directory.
func (c *call) dataDir(named string) (string, error) {
	if named != "" {
		return filepath.Clean(named), nil
	}
	if dir := c.env["XDG_STATE_HOME"]; filepath.IsAbs(dir) { // the specification says to ignore relative ones
		return filepath.Join(dir, "sidelock"), nil
	}
	if home := c.env["HOME"]; filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "state", "sidelock"), nil
	}
	return "", c.fault("data-dir", "is missing, and neither XDG_STATE_HOME nor HOME is set: name the directory")
}
