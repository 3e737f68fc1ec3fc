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

// check derives the fields that the flags leave open, and checks the configuration. Its error has
// one line for each mistake. `serve` refuses to start with an error, `doctor` reports it.
func (s *serveCommand) check(c *call) error {
	s.Warnings = c.warnings
	if !c.isSet("cluster-size") {
		s.ClusterSize = 1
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
		s.checkTrust(c),
		s.checkClosed(c, peer),
		s.checkAdvertise(c, peer),
		s.checkJoin(c),
		s.checkGroup(c, peer),
	)
}

func (s *serveCommand) checkNode(c *call) error {
	if s.Node == "" {
		var err error
		if s.Node, err = c.host.hostname(); err != nil {
			return c.fault("node", "this machine's host name is not known (%v): give the node a name", err)
		}
	}
	return c.checkName("node", s.Node)
}

func (s *serveCommand) checkDataDir(c *call) (err error) {
	if s.DataDir, err = c.dataDir(s.DataDir); err != nil {
		return err
	}
	if socket, err := filepath.Abs(filepath.Join(s.DataDir, config.AdminSocket)); err == nil && len(socket) > maxSocketPath {
		s.Warnings = append(s.Warnings, "administrators' calls are not available here, because the path "+socket+
			" is too long for a socket: choose a shorter --data-dir, or use an API key with admin")
	}
	return nil
}

func (s *serveCommand) checkNumbers(c *call) error {
	voters := checkRange(c, "voters", s.Voters, 1, maxVoters)
	if voters == nil && s.Voters%2 == 0 {
		voters = c.fault("voters",
			"%d voters survive no more failures than %d, and every commit waits for one more: use an odd number", s.Voters,
			s.Voters-1)
	}
	return errors.Join(
		voters,
		checkRange(c, "cluster-size", s.ClusterSize, 1, maxClusterSize),
		checkRange(c, "spares", s.Spares, 0, maxSpares),
		checkRange(c, "max-leases", s.MaxLeases, lease.FewestLeases, lease.MostLeases),
		checkRange(c, "max-state-mib", s.MaxStateMiB, 1, lease.MostStateMiB),
		checkRange(c, "drain-timeout", s.DrainTimeout, 0, maxDrainTimeout),
	)
}

func (s *serveCommand) checkNames(c *call) error {
	var errs []error
	if s.Zone != "" {
		errs = append(errs, c.checkName("zone", s.Zone))
	}
	if s.ClusterName != "" {
		errs = append(errs, c.checkName("cluster-name", s.ClusterName))
	}
	for _, host := range s.AllowHost {
		if strings.HasSuffix(host, ".") || discover.CheckHost(host) != nil {
			errs = append(errs, c.fault("allow-host", "%q is not a host name: no port, no pattern, no dot at the end", host))
		}
	}
	for _, name := range s.MetricsNames {
		errs = append(errs, c.checkName("metrics-names", name))
	}
	if n := len(s.MetricsNames); n > metrics.MaxNames {
		errs = append(errs, c.fault("metrics-names", "has %d items, at most %d are allowed", n, metrics.MaxNames))
	}
	return errors.Join(errs...)
}

// checkTogether returns an error if only some of the flags are set.
func (c *call) checkTogether(flags ...string) error {
	missing := slices.IndexFunc(flags, func(flag string) bool { return !c.isSet(flag) })
	if missing >= 0 && slices.ContainsFunc(flags, c.isSet) {
		return c.fault(flags[missing], "is missing: use --%s together", strings.Join(flags, " and --"))
	}
	return nil
}

// checkTrust checks that peers authenticate by a shared secret, by certificates, or not at all.
func (s *serveCommand) checkTrust(c *call) error {
	certificates := s.PeerTLSCA != "" || s.PeerTLSCert != "" || s.PeerTLSKey != ""
	switch {
	case s.PeerWithoutTLS && s.peersUseTLS():
		return c.fault("peer-without-tls", "excludes a secret and certificates: peers talk with TLS or without")
	case certificates && s.PeerSecretFile != "":
		return c.fault("peer-secret-file",
			"excludes --peer-tls-ca, --peer-tls-cert and --peer-tls-key: peers trust a shared secret or certificates")
	}
	return c.checkTogether("peer-tls-ca", "peer-tls-cert", "peer-tls-key")
}

// peersUseTLS reports whether peers use TLS, and so authenticate.
func (s *serveCommand) peersUseTLS() bool {
	return s.PeerSecretFile != "" || s.PeerTLSCA != "" || s.PeerTLSCert != "" || s.PeerTLSKey != ""
}

// checkClosed keeps other users of this machine out of a group with API keys. A member reads every
// lock and needs no key.
func (s *serveCommand) checkClosed(c *call, peer netip.AddrPort) error {
	if s.APIAccessFile == "" || !peer.Addr().IsLoopback() || s.PeerWithoutTLS || s.peersUseTLS() {
		return nil
	}
	if s.ClusterSize == 1 && len(s.Join) == 0 {
		s.PeersClosed = true
		return nil
	}
	return c.fault("peer-addr",
		"%s lets every user of this machine join the group without an API key: add --peer-secret-file, or --peer-tls-ca, --peer-tls-cert and --peer-tls-key; or --peer-without-tls if you accept that", peer)
}

func (s *serveCommand) checkJoin(c *call) error {
	var errs []error
	for _, item := range s.Join {
		if _, err := discover.Parse([]string{item}); err != nil {
			errs = append(errs, c.fault("join", "%v", err))
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	if item := s.remoteJoin(); item != "" {
		return c.fault("peer-advertise",
			"is %s, which %s cannot dial: set --peer-addr or --peer-advertise to an address that the others reach",
			s.PeerAdvertise, item)
	}
	return nil
}

// checkGroup checks the flags that say how a group is formed. Without them, three sidecars must not
// become three groups of one that all grant the same lock.
func (s *serveCommand) checkGroup(c *call, peer netip.AddrPort) error {
	joins, sized := c.isSet("join"), c.isSet("cluster-size")
	if joins && s.ClusterSize == 2 {
		s.Warnings = append(s.Warnings,
			"a group of two survives no failure: it is less available than one sidecar alone; use three")
	}
	if joins && s.ClusterName == "" && s.PeerTLSCert == "" {
		s.Warnings = append(s.Warnings,
			"the group has no name: give all its sidecars the same --cluster-name, one after the other; without one, another deployment can mix with this group when it reuses an address")
	}
	if !joins && !sized {
		s.Warnings = append(s.Warnings,
			"this sidecar shares its locks with no other: jobs on several machines need one group, see `sidelock serve --help`; if it is meant to be alone, say --cluster-size 1")
	}
	switch {
	case joins && !sized:
		return c.fault("cluster-size", "is missing: --join says with whom to form a group, --cluster-size how many it takes")
	case s.Agent() && !joins:
		return c.fault("join", "is missing: --member never needs a group of others, and their addresses")
	case s.Existing() && !joins:
		return c.fault("join", "is missing: --cluster-state existing needs the addresses of the group that exists")
	case s.ClusterSize > 1 && !joins:
		return c.fault("join", "is missing: --cluster-size %d needs the addresses of the other sidecars", s.ClusterSize)
	case !sized:
		if why := reasonForGroup(c.env, peer); why != "" {
			return c.fault("cluster-size",
				"is missing, and %s, where a sidecar is seldom meant to be alone: say --cluster-size 1 for a group of its own, or --cluster-size and --join", why)
		}
	}
	return nil
}

// remoteJoin returns an item of --join on another machine if this node advertises a loopback
// address. Other machines cannot dial such an address. Addresses in files and SRV records are not
// known here.
func (s *serveCommand) remoteJoin() string {
	host, _, err := net.SplitHostPort(s.PeerAdvertise)
	if err != nil || !loopback(host) {
		return ""
	}
	for _, item := range s.Join {
		if strings.HasPrefix(item, "srv:") || strings.HasPrefix(item, "file:") {
			continue
		}
		if other, _, _ := net.SplitHostPort(strings.TrimPrefix(item, "dns:")); !loopback(other) {
			return item
		}
	}
	return ""
}

// reasonForGroup returns a reason why a group of one is probably a mistake; "" if there is none.
func reasonForGroup(env environment, peer netip.AddrPort) string {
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

// listener is an address that the configuration asks to listen on.
type listener struct {
	flag string
	text *string
	addr netip.AddrPort
}

// listeners returns the addresses to listen on; the last one is the peer port.
func (s *serveCommand) listeners() (all []listener) {
	for i := range s.APIAddr {
		all = append(all, listener{flag: "api-addr", text: &s.APIAddr[i]})
	}
	if s.OpsAddr != "" {
		all = append(all, listener{flag: "ops-addr", text: &s.OpsAddr})
	}
	return append(all, listener{flag: "peer-addr", text: &s.PeerAddr})
}

// checkListeners checks the addresses to listen on and brings them into the form that package net
// takes. Each needs its own port, and protection if it is not loopback. It returns the address of
// the peer port, which is zero if it cannot be read.
func (s *serveCommand) checkListeners(c *call) (peer netip.AddrPort, err error) {
	all := s.listeners()
	var errs []error
	for i := range all {
		l := &all[i]
		if l.addr, err = bindAddr(*l.text); err != nil {
			errs = append(errs, c.fault(l.flag, "%v", err))
			continue
		}
		if at := slices.IndexFunc(all[:i], func(other listener) bool { return overlap(other.addr, l.addr) }); at >= 0 {
			errs = append(errs, c.fault(l.flag, "%s is in the way of --%s %s: give each its own port", l.addr, all[at].flag,
				all[at].addr))
		}
		if why := s.unprotected(l.flag); why != "" && !l.addr.Addr().IsLoopback() {
			errs = append(errs, c.fault(l.flag, "%s is not loopback, and whoever reaches it %s", l.addr, why))
		}
		*l.text = listenWord(l.addr)
	}
	return all[len(all)-1].addr, errors.Join(errs...)
}

// unprotected returns the danger of a listener beyond loopback, and the flags that prevent or
// permit it. It returns "" if the listener is allowed there.
func (s *serveCommand) unprotected(flag string) string {
	switch flag {
	case "api-addr":
		var add []string
		// checkAPIFiles reports one of the files without the other.
		if s.APITLSCert == "" && s.APITLSKey == "" && !s.WithoutTLS {
			add = append(add, "--api-tls-cert and --api-tls-key, or --api-without-tls")
		}
		if s.APIAccessFile == "" && !s.WithoutKeys {
			add = append(add, "--api-access-file, or --api-without-keys")
		}
		if len(add) > 0 {
			return "could take and release every lock: add " + strings.Join(add, "; and ")
		}
	case "peer-addr":
		if !s.PeerWithoutTLS && !s.peersUseTLS() {
			return "would be trusted: add --peer-secret-file, or --peer-tls-ca, --peer-tls-cert and --peer-tls-key; or --peer-without-tls if that is meant"
		}
	}
	return ""
}

func (s *serveCommand) checkAPIFiles(c *call) error {
	errs := []error{c.checkTogether("api-tls-cert", "api-tls-key")}
	if _, err := os.Stat(filepath.Dir(s.AuditLog)); err != nil {
		errs = append(errs, c.fault("audit-log", "%v: make the directory, or name another file", err))
	}
	if s.APISocket != "" {
		s.APISocket = filepath.Clean(s.APISocket)
		if len(s.APISocket) > maxSocketPath || len(filepath.Dir(s.APISocket)) > maxSocketDir {
			errs = append(errs, c.fault("api-socket", "%s is too long: a socket's path has at most %d bytes, its directory "+
				"at most %d", s.APISocket, maxSocketPath, maxSocketDir))
		}
		if s.APISocket == filepath.Join(s.DataDir, config.AdminSocket) {
			errs = append(errs, c.fault("api-socket", "%s is where administrators' calls are taken: choose another",
				s.APISocket))
		}
	}
	return errors.Join(errs...)
}

// checkAdvertise checks the address that peers dial, or derives it if --peer-advertise is not set.
func (s *serveCommand) checkAdvertise(c *call, peer netip.AddrPort) error {
	text := s.PeerAdvertise
	switch {
	case !peer.IsValid():
		return nil // reported already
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
			return c.fault("peer-advertise", "%v", err)
		}
		if port == 0 {
			return c.fault("peer-advertise", "%q: nobody can dial port 0", text)
		}
	}
	if err := discover.CheckHost(host); err != nil {
		return c.fault("peer-advertise", "%v", err)
	}
	s.PeerAdvertise = net.JoinHostPort(host, strconv.Itoa(int(port)))
	return nil
}

// advertiseOutgoing advertises the address of the outgoing interface, or sets noRoute if there is
// none.
func (s *serveCommand) advertiseOutgoing(h host) {
	addr, err := h.outgoing(s.Join)
	if err != nil {
		s.noRoute = fmt.Errorf(
			"--peer-addr %s is every interface, and %w: name with --peer-advertise the address that peers are to dial",
			s.PeerAddr, err)
		return
	}
	_, port, _ := splitHostPort(s.PeerAddr) // checkListeners has read it
	s.PeerAdvertise, s.noRoute = netip.AddrPortFrom(addr, port).String(), nil
}
