package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/internal/errno"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/server/config"
)

// checkPorts checks that the listen addresses are free. If a node is running on the data directory, addresses in use
// are assumed to be that node's.
func (c *checker) checkPorts(ctx context.Context) {
	listeners := c.cfg.APIListeners()
	if len(listeners) > 0 && !c.dataDirState.InUse {
		c.devPorts = findDevPorts(ctx, portOf(listeners[0].Addr))
	}
	var known []netip.AddrPort
	for _, l := range listeners {
		c.checkPort(ctx, "--api-addr", l.Addr, false)
		if at, err := netip.ParseAddrPort(l.Addr); err == nil { // :5625 covers both loopback addresses
			known = append(known, at)
		}
	}
	for _, other := range config.MissingLoopbacks(known) {
		c.checkPort(ctx, "--api-addr", other.String(), true)
	}
	if c.cfg.OpsAddr != "" {
		c.checkPort(ctx, "--ops-addr", c.cfg.OpsAddr, false)
	}
	if !c.cfg.PeerPortDisabled {
		c.checkPort(ctx, "--peer-addr", c.cfg.PeerAddr, false)
	}
}

// checkPort checks that a node could listen on addr, which comes from the given flag. If optional is true, an
// address that is not assigned to this machine is skipped instead of reported as a failure.
func (c *checker) checkPort(ctx context.Context, flag, addr string, optional bool) {
	subject := flag + " " + addr
	l, err := (&net.ListenConfig{}).Listen(ctx, peer.ListenNetworkType(addr), addr)
	switch {
	case err == nil:
		l.Close()
		c.reportOK(CheckPort, subject, "available")
	case errno.Is(err, syscall.EADDRINUSE) && c.dataDirState.InUse:
		c.reportOK(CheckPort, subject, "in use, presumably by the running sidecar")
	case errno.Is(err, syscall.EADDRINUSE) && slices.Contains(c.devPorts, portOf(addr)):
		c.reportOK(CheckPort, subject, "in use by the running dev cluster; stop it before you start another sidecar here")
	case errno.Is(err, syscall.EADDRINUSE):
		commands := map[string]string{"darwin": "lsof -nP -iTCP -sTCP:LISTEN", "windows": "netstat -ano"}
		c.reportFailure(CheckPort, subject,
			"find the process with "+cmp.Or(commands[runtime.GOOS], "ss -ltnp")+
				". If it is a sidecar, rerun this command with its flags. "+
				"Otherwise stop it, or choose another address with "+flag, "in use by another process")
	case errno.Is(err, syscall.EADDRNOTAVAIL), errno.Is(err, syscall.EAFNOSUPPORT):
		if !optional {
			c.reportFailure(CheckPort, subject, "use a local address, or 0.0.0.0 for all interfaces",
				"address is not assigned to this machine")
		}
	default:
		c.reportFailure(CheckPort, subject, "", "%v", err)
	}
}

// Limits on the request to an unknown process that listens on the API port.
const (
	devProbeTimeout  = 2 * time.Second
	maxDevProbeBytes = 1 << 20
)

// findDevPorts returns apiPort and the cluster's peer ports if a node of `sidelock dev` responds on that local port.
// Otherwise it returns nil.
func findDevPorts(ctx context.Context, apiPort string) []string {
	ctx, cancel := context.WithTimeout(ctx, devProbeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:"+apiPort+"/v1/cluster", nil)
	if err != nil {
		return nil
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	var cluster api.Cluster
	err = json.NewDecoder(io.LimitReader(resp.Body, maxDevProbeBytes)).Decode(&cluster)
	if err != nil || cluster.Name == nil || *cluster.Name != "dev" {
		return nil
	}
	ports := []string{apiPort}
	for _, member := range cluster.Members {
		if member.Address != nil {
			ports = append(ports, portOf(*member.Address))
		}
	}
	return ports
}

// portOf returns the port of a host:port address, or "" if it has none.
func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
