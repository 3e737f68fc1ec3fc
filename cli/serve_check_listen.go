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
	"github.com/sidelock/sidelock/server/config"
)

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
