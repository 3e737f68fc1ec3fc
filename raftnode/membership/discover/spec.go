package discover

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/sidelock/sidelock/internal/textfile"
)

// Parse parses the entries of --join. Each entry has one of these forms:
//
//	host:port         an address that needs no lookup
//	dns:name:port     all IPv4 and IPv6 addresses of a name, with that port
//	srv:name          targets and ports of a name's SRV records, and their addresses
//	file:path         one host:port per line; # starts a comment
//
// The error lists all invalid entries. Parse performs no lookups, so names and files need not exist yet.
func Parse(specs []string) (*Finder, error) {
	f := &Finder{}
	var errs []error
	for _, spec := range specs {
		s, err := parseJoinEntry(spec)
		errs = append(errs, err) // errors.Join ignores nil
		f.sources = append(f.sources, s)
	}
	return f, errors.Join(errs...)
}

func parseJoinEntry(spec string) (addressSource, error) {
	scheme, rest, _ := strings.Cut(spec, ":")
	switch scheme {
	case "dns":
		return parseDNSEntry(spec, rest)
	case "srv":
		if !isHostName(rest) || isIPAddress(rest) {
			return nil, fmt.Errorf("%q must have the form srv:name, such as srv:_peer._tcp.sidelock.example", spec)
		}
		return withTimeout(spec, srvSource(rest)), nil
	case "file":
		if rest == "" {
			return nil, fmt.Errorf("%q must have the form file:path", spec)
		}
		if err := textfile.CheckPath(rest); err != nil {
			return nil, err
		}
		return withTimeout(spec, fileSource(rest)), nil
	}
	if err := validateAddress(spec); err != nil {
		return nil, err
	}
	return staticSource(spec), nil
}

func parseDNSEntry(spec, rest string) (addressSource, error) {
	name, port, err := splitHostPort(rest)
	switch {
	case err != nil || name == "":
		return nil, fmt.Errorf("%q must have the form dns:name:port, such as dns:sidelock.default.svc:5626", spec)
	case isIPAddress(name):
		return nil, fmt.Errorf("%q: %s is already an IP address; omit the dns: prefix", spec, name)
	case !isHostName(name):
		return nil, fmt.Errorf("%q: %q is not a host name", spec, name)
	case port == 0:
		return nil, fmt.Errorf("%q: cannot dial port 0", spec)
	}
	return withTimeout(spec, hostNameSource(name, port)), nil
}

// validateAddress returns an error if addr is not a host:port that can be dialed.
func validateAddress(addr string) error {
	host, port, err := splitHostPort(addr)
	switch {
	case err != nil:
		return fmt.Errorf("%q is not host:port, such as 10.0.0.2:5626", addr)
	case port == 0:
		return fmt.Errorf("%q: cannot dial port 0", addr)
	}
	return ValidateHost(host)
}

// splitHostPort is net.SplitHostPort for numeric ports.
func splitHostPort(addr string) (string, uint16, error) {
	host, portStr, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.ParseUint(portStr, 10, 16)
	return host, uint16(port), err
}

// ValidateHost returns an error if host cannot be dialed by other nodes.
func ValidateHost(host string) error {
	if addr, err := netip.ParseAddr(host); err == nil {
		if addr.IsUnspecified() {
			return fmt.Errorf("%s is a wildcard address, which other nodes cannot dial", host)
		}
		return nil
	}
	if !isHostName(host) {
		return fmt.Errorf("%q is neither an IP address nor a host name", host)
	}
	return nil
}

// maxHostLen is the maximum length of a DNS name in bytes.
const maxHostLen = 253

// hostNameRE matches a DNS name made of letters, digits, hyphens and underscores. Underscores occur in container
// networks and SRV records. A trailing dot disables the search list.
var hostNameRE = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,62}(\.[A-Za-z0-9_][A-Za-z0-9_-]{0,62})*\.?$`)

func isHostName(host string) bool { return len(host) <= maxHostLen && hostNameRE.MatchString(host) }

func isIPAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
