package discover

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// fakeZone is an in-memory Resolver. Names that it does not contain do not exist.
type fakeZone struct {
	mu          sync.Mutex
	hosts       map[string][]string // by name, name/ip4 or name/ip6; a non-address is returned as an error
	srvs        map[string][]net.SRV
	hang        map[string]chan struct{} // lookups block until the channel is closed, ignoring the context
	hungQueries int
}

var _ Resolver = (*fakeZone)(nil)

func notFound(name string) error {
	return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

func (z *fakeZone) LookupNetIP(_ context.Context, network, host string) (addrs []netip.Addr, err error) {
	z.mu.Lock()
	gate := z.hang[host]
	if gate != nil {
		z.hungQueries++
	}
	words := slices.Clone(z.hosts[host])
	for _, kind := range []string{"ip4", "ip6"} {
		if strings.HasPrefix(kind, network) {
			words = append(words, z.hosts[host+"/"+kind]...)
		}
	}
	z.mu.Unlock()
	if gate != nil {
		<-gate
	}
	for _, word := range words {
		addr, bad := netip.ParseAddr(word)
		switch {
		case bad != nil:
			err = errors.New(word)
		case network == "ip", addr.Is4() == (network == "ip4"):
			addrs = append(addrs, addr)
		}
	}
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		return nil, notFound(host)
	}
	return addrs, nil
}

func (z *fakeZone) LookupSRV(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if service != "" || proto != "" {
		return "", nil, errors.New("the name is to be taken as it is")
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	records, ok := z.srvs[name]
	if !ok {
		return "", nil, notFound(name)
	}
	var out []*net.SRV
	for _, r := range records {
		out = append(out, &r)
	}
	return name, out, nil
}

// set replaces the addresses of a host.
func (z *fakeZone) set(host string, addrs ...string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.hosts = maps.Clone(z.hosts)
	if z.hosts == nil {
		z.hosts = map[string][]string{}
	}
	z.hosts[host] = addrs
}

func newFinder(t *testing.T, r Resolver, specs ...string) *Finder {
	t.Helper()
	f, err := Parse(specs)
	if err != nil {
		t.Fatal(err)
	}
	f.Resolver = r
	return f
}

// expectFind calls Find once and checks the addresses. Each error must contain the corresponding string in faults.
func expectFind(t *testing.T, f *Finder, addresses string, faults ...string) {
	t.Helper()
	got, errs := f.Find(t.Context())
	if strings.Join(got, " ") != addresses {
		t.Errorf("found %v, want %s", got, addresses)
	}
	if len(errs) != len(faults) {
		t.Errorf("%d faults, want %d: %v", len(errs), len(faults), errs)
		return
	}
	for i, word := range faults {
		if !strings.Contains(errs[i].Error(), word) {
			t.Errorf("fault %q does not say %q", errs[i], word)
		}
	}
}

// writeFileAtomic writes a file under a temporary name and renames it to path.
func writeFileAtomic(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

func tempPath(t *testing.T) string { return filepath.Join(t.TempDir(), "peers") }
