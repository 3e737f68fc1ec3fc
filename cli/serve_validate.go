package cli

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/server/config"
)

// check fills in derived settings and validates the configuration. The returned error has one line for each mistake.
// `serve` does not start if there is an error; `doctor` reports it.
func (s *serveCommand) check(c *invocation) error {
	s.Warnings = c.warnings
	if !c.isSet("bootstrap-expect") {
		s.BootstrapExpect = 1
	}
	s.DrainAlone = c.isSet("drain-timeout")
	peer, listeners := s.checkListeners(c)
	return errors.Join(
		s.checkNode(c),
		s.checkDataDir(c),
		s.checkNumbers(c),
		s.checkNames(c),
		listeners,
		s.checkAPIFiles(c),
		s.checkPeerAuth(c),
		s.checkLocalPeerAccess(c, peer),
		s.checkAdvertise(c, peer),
		s.checkJoin(c),
		s.checkBootstrap(c, peer),
	)
}

func (s *serveCommand) checkNode(c *invocation) error {
	if s.Node == "" {
		var err error
		if s.Node, err = c.host.hostname(); err != nil {
			return c.flagError("node", "failed to get the host name (%v): specify a node name", err)
		}
	}
	return c.checkName("node", s.Node)
}

func (s *serveCommand) checkDataDir(c *invocation) (err error) {
	if s.DataDir, err = c.dataDir(s.DataDir); err != nil {
		return err
	}
	if socket, err := filepath.Abs(filepath.Join(s.DataDir, config.AdminSocket)); err == nil && len(socket) > maxSocketPath {
		s.Warnings = append(s.Warnings, "admin socket is disabled because the path "+socket+
			" is too long for a socket: choose a shorter --data-dir, or use an API key with admin")
	}
	return nil
}

func (s *serveCommand) checkNumbers(c *invocation) error {
	voters := checkRange(c, "voters", s.Voters, 1, maxVoters)
	if voters == nil && s.Voters%2 == 0 {
		voters = c.flagError("voters",
			"%d voters tolerate no more failures than %d but need a larger quorum: use an odd number", s.Voters,
			s.Voters-1)
	}
	return errors.Join(
		voters,
		checkRange(c, "bootstrap-expect", s.BootstrapExpect, 1, maxClusterSize),
		checkRange(c, "non-voters", s.NonVoters, 0, maxNonVoters),
		checkRange(c, "max-leases", s.MaxLeases, lease.MinLeaseLimit, lease.MaxLeaseLimit),
		checkRange(c, "max-state-mib", s.MaxStateMiB, 1, lease.MaxStateMiB),
		checkRange(c, "drain-timeout", s.DrainTimeout, 0, maxDrainTimeout),
	)
}

func (s *serveCommand) checkNames(c *invocation) error {
	var errs []error
	if s.Zone != "" {
		errs = append(errs, c.checkName("zone", s.Zone))
	}
	if s.ClusterName != "" {
		errs = append(errs, c.checkName("cluster-name", s.ClusterName))
	}
	for _, host := range s.AllowHost {
		if strings.HasSuffix(host, ".") || discover.CheckHost(host) != nil {
			errs = append(errs, c.flagError("allow-host",
				"%q is not a host name: ports, wildcards and trailing dots are not allowed", host))
		}
	}
	for _, name := range s.MetricsNames {
		errs = append(errs, c.checkName("metrics-names", name))
	}
	if n := len(s.MetricsNames); n > metrics.MaxNames {
		errs = append(errs, c.flagError("metrics-names", "has %d items, at most %d are allowed", n, metrics.MaxNames))
	}
	return errors.Join(errs...)
}

// checkAllOrNone returns an error if only some of the flags are set.
func (c *invocation) checkAllOrNone(flags ...string) error {
	missing := slices.IndexFunc(flags, func(flag string) bool { return !c.isSet(flag) })
	if missing >= 0 && slices.ContainsFunc(flags, c.isSet) {
		return c.flagError(flags[missing], "is missing: use --%s together", strings.Join(flags, " and --"))
	}
	return nil
}

// checkPeerAuth checks that exactly one peer authentication mode is selected: a shared secret, certificates, or none.
func (s *serveCommand) checkPeerAuth(c *invocation) error {
	certificates := s.PeerTLSCA != "" || s.PeerTLSCert != "" || s.PeerTLSKey != ""
	switch {
	case s.PeerInsecure && s.peersUseTLS():
		return c.flagError("peer-insecure", "cannot be combined with a peer secret or certificates, which enable TLS")
	case certificates && s.PeerSecretFile != "":
		return c.flagError("peer-secret-file",
			"cannot be combined with --peer-tls-ca, --peer-tls-cert or --peer-tls-key: use either a secret or certificates")
	}
	return c.checkAllOrNone("peer-tls-ca", "peer-tls-cert", "peer-tls-key")
}

// peersUseTLS reports whether peers use TLS and therefore authenticate each other.
func (s *serveCommand) peersUseTLS() bool {
	return s.PeerSecretFile != "" || s.PeerTLSCA != "" || s.PeerTLSCert != "" || s.PeerTLSKey != ""
}

// checkLocalPeerAccess prevents other users of this machine from joining a cluster that is protected by API keys,
// since a member can read every lock without a key.
func (s *serveCommand) checkLocalPeerAccess(c *invocation, peer netip.AddrPort) error {
	if s.APIAuthFile == "" || !peer.Addr().IsLoopback() || s.PeerInsecure || s.peersUseTLS() {
		return nil
	}
	if s.BootstrapExpect == 1 && len(s.Join) == 0 {
		s.PeersClosed = true
		return nil
	}
	return c.flagError("peer-addr",
		"%s lets every user of this machine join the cluster without an API key: add --peer-secret-file, or "+
			"--peer-tls-ca, --peer-tls-cert and --peer-tls-key; or --peer-insecure to accept the risk", peer)
}

func (s *serveCommand) checkJoin(c *invocation) error {
	var errs []error
	for _, item := range s.Join {
		if _, err := discover.Parse([]string{item}); err != nil {
			errs = append(errs, c.flagError("join", "%v", err))
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	if item := s.unreachableJoinEntry(); item != "" {
		return c.flagError("peer-advertise",
			"is %s, which %s cannot dial: set --peer-addr or --peer-advertise to an address that peers can reach",
			s.PeerAdvertise, item)
	}
	return nil
}

// checkBootstrap checks the flags that control how the cluster is bootstrapped. It guards against split brain: if the
// flags are omitted, three nodes must not become three single-node clusters that all grant the same lock.
func (s *serveCommand) checkBootstrap(c *invocation, peer netip.AddrPort) error {
	joins, sized := c.isSet("join"), c.isSet("bootstrap-expect")
	if joins && s.BootstrapExpect == 2 {
		s.Warnings = append(s.Warnings,
			"a two-node cluster tolerates no failures and is less available than a single node; use three nodes")
	}
	if joins && s.ClusterName == "" && s.PeerTLSCert == "" {
		s.Warnings = append(s.Warnings,
			"cluster has no name: set the same --cluster-name on all nodes with a rolling restart; otherwise another "+
				"deployment that reuses an address can mix with this cluster")
	}
	if !joins && !sized {
		s.Warnings = append(s.Warnings,
			"running standalone; locks are not shared with other nodes: jobs on several machines need a cluster, see "+
				"`sidelock serve --help`; if this is intended, pass --bootstrap-expect 1")
	}
	switch {
	case joins && !sized:
		return c.flagError("bootstrap-expect", "is missing: --join needs the number of nodes required to bootstrap the cluster")
	case s.IsProxy() && !joins:
		return c.flagError("join", "is missing: --role proxy needs the addresses of a cluster to connect to")
	case s.JoinOnly() && !joins:
		return c.flagError("join", "is missing: --cluster-state existing needs the addresses of the existing cluster")
	case s.BootstrapExpect > 1 && !joins:
		return c.flagError("join", "is missing: --bootstrap-expect %d needs the addresses of the other nodes", s.BootstrapExpect)
	case !sized:
		if reason := reasonToExpectCluster(c.env, peer); reason != "" {
			return c.flagError("bootstrap-expect",
				"is missing, and %s, so a standalone node is probably a mistake: pass --bootstrap-expect 1 for a "+
					"single-node cluster, or --bootstrap-expect and --join", reason)
		}
	}
	return nil
}

// unreachableJoinEntry returns a --join entry on another machine if this node advertises a loopback address, which
// that machine cannot dial. Otherwise it returns "". Addresses from files and SRV records are not known at this
// point.
func (s *serveCommand) unreachableJoinEntry() string {
	host, _, err := net.SplitHostPort(s.PeerAdvertise)
	if err != nil || !isLoopback(host) {
		return ""
	}
	for _, item := range s.Join {
		if strings.HasPrefix(item, "srv:") || strings.HasPrefix(item, "file:") {
			continue
		}
		if other, _, _ := net.SplitHostPort(strings.TrimPrefix(item, "dns:")); !isLoopback(other) {
			return item
		}
	}
	return ""
}

// reasonToExpectCluster returns a reason why a single-node cluster is probably a mistake, or "" if there is none.
func reasonToExpectCluster(env environment, peer netip.AddrPort) string {
	switch {
	case env["KUBERNETES_SERVICE_HOST"] != "":
		return "this is Kubernetes (KUBERNETES_SERVICE_HOST is set)"
	case env["NOMAD_ALLOC_ID"] != "":
		return "this is Nomad (NOMAD_ALLOC_ID is set)"
	case peer.IsValid() && !peer.Addr().IsLoopback():
		return fmt.Sprintf("--peer-addr %s is not loopback", peer)
	}
	return ""
}

// listenAddr is a configured listen address and the flag that it came from.
type listenAddr struct {
	flag string
	text *string
	addr netip.AddrPort
}

// listenAddrs returns the configured listen addresses. The last one is the peer address.
func (s *serveCommand) listenAddrs() (addrs []listenAddr) {
	for i := range s.APIAddr {
		addrs = append(addrs, listenAddr{flag: "api-addr", text: &s.APIAddr[i]})
	}
	if s.OpsAddr != "" {
		addrs = append(addrs, listenAddr{flag: "ops-addr", text: &s.OpsAddr})
	}
	return append(addrs, listenAddr{flag: "peer-addr", text: &s.PeerAddr})
}

// checkListeners validates the listen addresses and normalizes them for net.Listen. Each needs its own port, and must
// be protected unless it is a loopback address. It returns the peer address, which is zero if it could not be parsed.
func (s *serveCommand) checkListeners(c *invocation) (peer netip.AddrPort, err error) {
	addrs := s.listenAddrs()
	var errs []error
	for i := range addrs {
		l := &addrs[i]
		if l.addr, err = parseListenAddr(*l.text); err != nil {
			errs = append(errs, c.flagError(l.flag, "%v", err))
			continue
		}
		if at := slices.IndexFunc(addrs[:i], func(other listenAddr) bool { return addrsConflict(other.addr, l.addr) }); at >= 0 {
			errs = append(errs, c.flagError(l.flag, "%s conflicts with --%s %s: give each its own port", l.addr, addrs[at].flag,
				addrs[at].addr))
		}
		if reason := s.describeExposure(l.flag); reason != "" && !l.addr.Addr().IsLoopback() {
			errs = append(errs, c.flagError(l.flag, "%s is not loopback, and anyone who can reach it %s", l.addr, reason))
		}
		*l.text = formatListenAddr(l.addr)
	}
	return addrs[len(addrs)-1].addr, errors.Join(errs...)
}

// describeExposure describes the risk of exposing the flag's listener beyond loopback, along with the flags that
// would secure it or accept the risk. It returns "" if exposing the listener is allowed.
func (s *serveCommand) describeExposure(flag string) string {
	switch flag {
	case "api-addr":
		var add []string
		// checkAPIFiles reports a certificate without a key, and vice versa.
		if s.APITLSCert == "" && s.APITLSKey == "" && !s.APIInsecureNoTLS {
			add = append(add, "--api-tls-cert and --api-tls-key, or --api-insecure-no-tls")
		}
		if s.APIAuthFile == "" && !s.APIInsecureNoAuth {
			add = append(add, "--api-auth-file, or --api-insecure-no-auth")
		}
		if len(add) > 0 {
			return "could acquire and release any lock: add " + strings.Join(add, "; and ")
		}
	case "peer-addr":
		if !s.PeerInsecure && !s.peersUseTLS() {
			return "would be trusted: add --peer-secret-file, or --peer-tls-ca, --peer-tls-cert and --peer-tls-key; " +
				"or --peer-insecure to accept the risk"
		}
	}
	return ""
}

func (s *serveCommand) checkAPIFiles(c *invocation) error {
	errs := []error{c.checkAllOrNone("api-tls-cert", "api-tls-key")}
	if _, err := os.Stat(filepath.Dir(s.AuditLog)); err != nil {
		errs = append(errs, c.flagError("audit-log", "%v: create the directory, or choose another file", err))
	}
	if s.APISocket != "" {
		s.APISocket = filepath.Clean(s.APISocket)
		if len(s.APISocket) > maxSocketPath || len(filepath.Dir(s.APISocket)) > maxSocketDir {
			errs = append(errs, c.flagError("api-socket", "%s is too long: a socket path is limited to %d bytes, and its "+
				"directory to %d", s.APISocket, maxSocketPath, maxSocketDir))
		}
		if s.APISocket == filepath.Join(s.DataDir, config.AdminSocket) {
			errs = append(errs, c.flagError("api-socket", "%s is reserved for the admin socket: choose another path",
				s.APISocket))
		}
	}
	return errors.Join(errs...)
}

// checkAdvertise checks the address that peers dial, or derives it if --peer-advertise is not set.
func (s *serveCommand) checkAdvertise(c *invocation, peer netip.AddrPort) error {
	text := s.PeerAdvertise
	switch {
	case !peer.IsValid():
		return nil // already reported
	case text == "" && peer.Addr().IsUnspecified():
		s.advertiseOutgoing(c.host)
		return nil
	case text == "":
		s.PeerAdvertise = peer.String()
		return nil
	}
	host, port := strings.Trim(text, "[]"), peer.Port()
	if _, err := netip.ParseAddr(host); err != nil && strings.Contains(text, ":") {
		if host, port, err = splitHostPort(text); err != nil {
			return c.flagError("peer-advertise", "%v", err)
		}
		if port == 0 {
			return c.flagError("peer-advertise", "%q: port 0 cannot be dialed", text)
		}
	}
	if err := discover.CheckHost(host); err != nil {
		return c.flagError("peer-advertise", "%v", err)
	}
	s.PeerAdvertise = net.JoinHostPort(host, strconv.Itoa(int(port)))
	return nil
}

// advertiseOutgoing advertises the address of the outgoing interface, or sets routeErr if there is none.
func (s *serveCommand) advertiseOutgoing(h hostEnv) {
	addr, err := h.outgoingAddr(s.Join)
	if err != nil {
		s.routeErr = fmt.Errorf(
			"--peer-addr %s listens on all interfaces, and %w: set --peer-advertise to the address that peers should dial",
			s.PeerAddr, err)
		return
	}
	_, port, _ := splitHostPort(s.PeerAddr) // validated by checkListeners
	s.PeerAdvertise, s.routeErr = netip.AddrPortFrom(addr, port).String(), nil
}
