package cli

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/sidelock/sidelock/internal/errno"
	"github.com/sidelock/sidelock/raftnode/membership/discover"
)

// isAssignedToMachine reports whether addr is assigned to this machine, by trying to listen on it. If listening fails for
// an unrelated reason, it returns true.
func isAssignedToMachine(addr netip.Addr) bool {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr, 0)))
	if err == nil {
		l.Close()
	}
	return !errno.Is(err, syscall.EADDRNOTAVAIL)
}

// outgoingAddr is [localAddrToward] with the system resolver.
func outgoingAddr(ctx context.Context, join []string) (_ netip.Addr, unresolved []string, _ error) {
	return localAddrToward(ctx, join, nil)
}

// localAddrToward returns the source address that this machine would use to reach the first remote peer in
// --join. The destination matters because a machine may be attached to several networks.
//
// If no peer is remote and routable, it returns the address of the default route instead, along with the entries that
// did not resolve before ctx was done.
func localAddrToward(ctx context.Context, join []string, r discover.Resolver) (
	_ netip.Addr, unresolved []string, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	join = expandJoinFiles(ctx, join)
	// The lookups run concurrently, so that one that hangs does not use up the time of the others.
	results := make([]chan []string, len(join))
	for i, item := range join {
		results[i] = make(chan []string, 1)
		go func() { results[i] <- resolveJoinEntry(ctx, item, r) }()
	}
	for i, item := range join {
		peers := <-results[i]
		if addr, ok := sourceAddr(peers...); ok {
			return addr, nil, nil
		}
		if len(peers) == 0 {
			unresolved = append(unresolved, item)
		}
	}
	if addr, ok := sourceAddr("192.0.2.1:9", "[2001:db8::1]:9"); ok { // reserved for documentation (RFC 5737, RFC 3849)
		return addr, unresolved, nil
	}
	return netip.Addr{}, unresolved, errors.New("no network route to other machines")
}

// expandJoinFiles replaces each file: entry with the addresses in its file, whose host names still have to be resolved.
// The entry of a file that is missing or empty stays.
func expandJoinFiles(ctx context.Context, join []string) (entries []string) {
	for _, item := range join {
		var listed []string
		if strings.HasPrefix(item, "file:") {
			listed = resolveJoinEntry(ctx, item, nil)
		}
		if len(listed) == 0 {
			listed = []string{item}
		}
		entries = append(entries, listed...)
	}
	return entries
}

func resolveJoinEntry(ctx context.Context, item string, r discover.Resolver) (addrs []string) {
	finder, err := discover.Parse([]string{"dns:" + item}) // try it as host:port first
	if err != nil {
		finder, err = discover.Parse([]string{item})
	}
	if err == nil {
		finder.Resolver = r
		addrs, _ = finder.Find(ctx) // the node reports these errors once it runs
	}
	return addrs
}

// sourceAddr returns the source address for the first target that is remote and routable. It connects a UDP socket,
// which consults the routing table but sends no packets.
func sourceAddr(targets ...string) (netip.Addr, bool) {
	for _, target := range targets {
		conn, err := net.Dial("udp", target)
		if err != nil {
			continue
		}
		local, ok := conn.LocalAddr().(*net.UDPAddr)
		conn.Close()
		if ok && !local.IP.IsUnspecified() && !local.IP.IsLoopback() {
			return local.AddrPort().Addr().Unmap(), true
		}
	}
	return netip.Addr{}, false
}
