package discover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/textfile"
)

// staticSource returns a source for an address that needs no lookup.
func staticSource(addr string) addressSource {
	return func(context.Context, Resolver) lookupResult { return lookupResult{addresses: []string{addr}} }
}

// hostNameSource returns a source for all IPv4 and IPv6 addresses of a name. It is not an error if the name has
// addresses of only one family.
//
// The source first requests both families in one lookup, which stops at the first domain in the DNS search list
// that yields any address. Separate lookups would be less reliable: the one for a missing family would continue
// through the search list to external domains, and fail if those cannot be resolved.
//
// The combined lookup, however, returns nothing if either family fails. In that case the source queries each family
// separately and returns what it finds along with the error, because a running cluster can use a partial result.
func hostNameSource(name string, port uint16) addressSource {
	lookup := func(ctx context.Context, r Resolver, network string) (addresses []string, err error) {
		addrs, err := r.LookupNetIP(ctx, network, name)
		for _, addr := range addrs {
			addresses = append(addresses, netip.AddrPortFrom(addr.Unmap(), port).String())
		}
		return addresses, err
	}
	singleFamily := func(network string) addressSource {
		return func(ctx context.Context, r Resolver) lookupResult {
			addresses, _ := lookup(ctx, r, network)
			return lookupResult{addresses: addresses}
		}
	}
	return func(ctx context.Context, r Resolver) lookupResult {
		deadline, _ := ctx.Deadline() // always set by Find
		bothCtx, cancel := context.WithTimeout(ctx, time.Until(deadline)*2/3)
		defer cancel()
		addresses, err := lookup(bothCtx, r, "ip")
		dnsErr, _ := errors.AsType[*net.DNSError](err)
		switch {
		case err == nil && len(addresses) > 0:
			return lookupResult{addresses: addresses}
		case err == nil, dnsErr != nil && dnsErr.IsNotFound:
			return lookupResult{errs: []error{fmt.Errorf("%s has no addresses: name does not exist or has no records yet", name)}}
		}
		found := lookupAll(ctx, r, singleFamily("ip4"), singleFamily("ip6"))
		found.errs = []error{withSearchListHint(name, err)}
		return found
	}
}

// withSearchListHint adds advice to the error of a lookup that may have failed in a search domain, although the resolver
// blames name. The lookup must not skip such a domain by itself: the next one may resolve name to other nodes.
func withSearchListHint(name string, err error) error {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	if !ok || dnsErr.IsNotFound || !strings.Contains(name, ".") || strings.HasSuffix(name, ".") {
		return err
	}
	return fmt.Errorf("%w; if the name is fully qualified, add a trailing dot to skip the DNS search domains", err)
}

// srvSource returns a source for the SRV records of a name. Priorities and weights are ignored, because every target
// is a potential peer.
func srvSource(name string) addressSource {
	return func(ctx context.Context, r Resolver) lookupResult {
		var errs []error
		_, records, err := r.LookupSRV(ctx, "", "", name)
		switch {
		case err != nil:
			errs = append(errs, withSearchListHint(name, err)) // some of the records may still be valid
		case len(records) == 0:
			errs = append(errs, errors.New("no SRV records found"))
		}
		if n := len(records); n > MaxAddresses {
			records = records[:MaxAddresses]
			errs = append(errs, fmt.Errorf("found %d SRV records, but the limit is %d", n, MaxAddresses))
		}
		var targets []addressSource
		for _, record := range records {
			if record.Target == "." || record.Target == "" || record.Port == 0 {
				errs = append(errs, fmt.Errorf("unusable SRV record with target %q and port %d", record.Target,
					record.Port))
				continue
			}
			targets = append(targets, hostNameSource(record.Target, record.Port))
		}
		found := lookupAll(ctx, r, targets...)
		return lookupResult{found.addresses, append(found.errs, errs...)}
	}
}

// fileSource returns a source for a file with one host:port per line.
func fileSource(path string) addressSource {
	return func(context.Context, Resolver) (found lookupResult) {
		content, err := textfile.Read(path)
		if err != nil {
			return lookupResult{errs: []error{err}}
		}
		lineNum := 0
		for line := range strings.Lines(string(content)) {
			lineNum++
			line, _, _ = strings.Cut(line, "#")
			if line = strings.TrimSpace(line); line == "" {
				continue
			}
			if err := validateAddress(line); err != nil {
				found.errs = append(found.errs, fmt.Errorf("line %d: %w", lineNum, err))
				continue
			}
			found.addresses = append(found.addresses, line)
		}
		if len(found.addresses)+len(found.errs) == 0 {
			found.errs = []error{
				errors.New("file contains no addresses and may be partially written; update it with an atomic rename")}
		}
		return found
	}
}
