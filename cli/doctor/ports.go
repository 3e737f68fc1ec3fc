package doctor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/server/config"
)

// checkPorts checks that the listen addresses are free. If a node is running on the data directory, addresses in use
// are assumed to be that node's.
func (d *checker) checkPorts(ctx context.Context) {
	var known []netip.AddrPort
	for _, addr := range d.cfg.APIAddr {
		d.checkPort(ctx, "--api-addr", addr, false)
		if at, err := netip.ParseAddrPort(addr); err == nil { // :5625 covers both loopback addresses
			known = append(known, at)
		}
	}
	for _, other := range config.MissingLoopbacks(known) {
		d.checkPort(ctx, "--api-addr", other.String(), true)
	}
	if d.cfg.OpsAddr != "" {
		d.checkPort(ctx, "--ops-addr", d.cfg.OpsAddr, false)
	}
	if !d.cfg.PeerPortDisabled {
		d.checkPort(ctx, "--peer-addr", d.cfg.PeerAddr, false)
	}
}

// checkPort checks that a node could listen on addr, which comes from the given flag. If optional is true, an
// address that is not assigned to this machine is skipped instead of reported as a failure.
func (d *checker) checkPort(ctx context.Context, flag, addr string, optional bool) {
	subject := flag + " " + addr
	l, err := (&net.ListenConfig{}).Listen(ctx, peer.ListenNetworkType(addr), addr)
	switch {
	case err == nil:
		l.Close()
		d.reportOK(CheckPort, subject, "available")
	case errors.Is(err, syscall.EADDRINUSE) && d.dataDirState.InUse:
		d.reportOK(CheckPort, subject, "in use, presumably by the running sidecar")
	case errors.Is(err, syscall.EADDRINUSE):
		d.reportFailure(CheckPort, subject,
			"find the process with ss -ltnp. If it is a sidecar, rerun this command with its flags. "+
				"Otherwise stop it, or choose another address with "+flag, "in use by another process")
	case errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
		if !optional {
			d.reportFailure(CheckPort, subject, "use a local address, or 0.0.0.0 for all interfaces",
				"address is not assigned to this machine")
		}
	default:
		d.reportFailure(CheckPort, subject, "", "%v", err)
	}
}
