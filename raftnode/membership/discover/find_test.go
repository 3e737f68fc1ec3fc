package discover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestParse_InvalidEntry_ErrorNamesIt(t *testing.T) {
	good := []string{
		"10.0.0.2:5626", "[fd00::2]:5626", "web-0.web:5626", "my_host:1", "dns:web:5626", "dns:web.default.svc.cluster.local.:5626",
		"srv:_peer._tcp.web", "srv:_peer._tcp.web.", "file:peers", "file:/etc/peers:1",
	}
	if _, err := Parse(good); err != nil {
		t.Error(err)
	}
	bad := map[string]string{
		"web":               "host:port",
		"web:http":          "host:port",
		"web:0":             "port 0",
		"web:65536":         "host:port",
		":5626":             "neither an IP address nor a host name",
		"0.0.0.0:5626":      "wildcard address",
		"we!rd:5626":        "neither an IP address nor a host name",
		"dns:web":           "dns:name:port",
		"dns::5626":         "dns:name:port",
		"dns:web:0":         "port 0",
		"dns:we!rd:1":       "not a host name",
		"dns:10.0.0.1:5626": "omit the dns: prefix",
		"dns:[fd00::1]:1":   "omit the dns: prefix",
		"srv:":              "srv:name",
		"srv:web:5626":      "srv:name",
		"srv:10.0.0.1":      "srv:name",
		"file:":             "file:path",
		"":                  "host:port",
	}
	for spec, why := range bad {
		if _, err := Parse([]string{spec}); err == nil || !strings.Contains(err.Error(), why) ||
			!strings.Contains(err.Error(), strings.Trim(spec, ":0123456789")) {
			t.Errorf("%q: %v", spec, err)
		}
	}
	if _, err := Parse([]string{"web", "web:1", "dns:web"}); err == nil || strings.Count(err.Error(), "\n") != 1 {
		t.Errorf("want one error for each of the two invalid entries, got: %v", err)
	}
}

func TestFind_NoSources_NoError(t *testing.T) {
	expectFind(t, newFinder(t, &fakeZone{}), "")
}

func TestFind_MultipleSources_MergesAndSorts(t *testing.T) {
	path := tempPath(t)
	writeFileAtomic(t, path, "# the rack below\n10.0.0.9:5626 # new\n\n  [fd00::9]:5626\t\n10.0.0.2:5626")
	z := &fakeZone{
		hosts: map[string][]string{"web": {"10.0.0.3", "10.0.0.2", "fd00::2"}, "a.web.": {"10.0.0.4"}, "b.web.": {"fd00::5"}},
		srvs: map[string][]net.SRV{"_peer._tcp.web": {{Target: "b.web.", Port: 7, Priority: 1},
			{Target: "a.web.", Port: 5626, Priority: 2}}},
	}
	f := newFinder(t, z, "file:"+path, "srv:_peer._tcp.web", "dns:web:5626", "web-0:5626", "10.0.0.2:5626")
	for range 3 {
		expectFind(t, f,
			"10.0.0.2:5626 10.0.0.3:5626 10.0.0.4:5626 10.0.0.9:5626 [fd00::2]:5626 [fd00::5]:7 [fd00::9]:5626 web-0:5626")
	}
}

// A failed lookup must never look like an empty result, and a partial result must never look complete.
func TestFind_LookupFails_ReturnsError(t *testing.T) {
	empty, torn := tempPath(t), tempPath(t)
	writeFileAtomic(t, empty, "# nothing yet\n")
	writeFileAtomic(t, torn, "10.0.0.1:5626\n10.0.0.2:\n")
	z := &fakeZone{
		hosts: map[string][]string{
			"half": {"10.0.0.1"}, "half/ip6": {"server misbehaving"}, "broken": {"i/o timeout"}, "a.web.": {"10.0.0.1"},
		},
		srvs: map[string][]net.SRV{
			"none": {}, "off": {{Target: ".", Port: 1}}, "lame": {{Target: "gone.", Port: 1}, {Target: "a.web.", Port: 1}, {Target: "a.web.", Port: 0}},
		},
	}
	for _, c := range []struct {
		spec, found string
		faults      []string
	}{
		{"dns:missing:1", "", []string{"dns:missing:1: missing has no addresses"}},
		{"dns:half:1", "10.0.0.1:1", []string{"dns:half:1: server misbehaving"}},
		{"dns:broken:1", "", []string{"i/o timeout"}},
		{"srv:missing", "", []string{"srv:missing: lookup missing: no such host"}},
		{"srv:none", "", []string{"no SRV records"}},
		{"srv:off", "", []string{"unusable SRV record"}},
		{"srv:lame", "10.0.0.1:1", []string{"gone. has no addresses", "unusable SRV record"}},
		{"file:" + tempPath(t), "", []string{"no such file"}},
		{"file:" + empty, "", []string{"contains no addresses"}},
		{"file:" + torn, "10.0.0.1:5626", []string{"line 2: \"10.0.0.2:\""}},
	} {
		t.Run(c.spec, func(t *testing.T) {
			expectFind(t, newFinder(t, z, c.spec), c.found, c.faults...)
			// The other sources are still resolved.
			got, _ := newFinder(t, z, c.spec, "web-0:1").Find(t.Context())
			if !strings.HasSuffix(strings.Join(got, " "), "web-0:1") {
				t.Errorf("found only %v", got)
			}
		})
	}
}

// A Finder without a Resolver uses the system resolver, which behaves differently when it is asked for the IPv6
// addresses of a name that has only IPv4 entries in the hosts file.
func TestFind_HostsFileSingleFamily_NoError(t *testing.T) {
	got, faults := newFinder(t, nil, "dns:localhost:5626").Find(t.Context())
	if len(faults) > 0 || !slices.Contains(got, "127.0.0.1:5626") && !slices.Contains(got, "[::1]:5626") {
		t.Errorf("%v, %v", got, faults)
	}
}

func TestFind_RepeatsLookups(t *testing.T) {
	z, path := &fakeZone{}, tempPath(t)
	f := newFinder(t, z, "dns:web:1", "file:"+path)
	expectFind(t, f, "", "web has no addresses", "no such file")
	z.set("web", "10.0.0.1")
	writeFileAtomic(t, path, "10.0.0.7:1\n")
	expectFind(t, f, "10.0.0.1:1 10.0.0.7:1")
	z.set("web", "10.0.0.2")
	writeFileAtomic(t, path, "10.0.0.8:1\n")
	expectFind(t, f, "10.0.0.2:1 10.0.0.8:1")
}

func TestFind_TooManyResults_TruncatesWithError(t *testing.T) {
	z := &fakeZone{srvs: map[string][]net.SRV{}}
	var lines []string
	for i := range MaxAddresses + 1 {
		lines = append(lines, fmt.Sprintf("10.0.%d.%d:1", i/200, i%200))
		z.srvs["many"] = append(z.srvs["many"], net.SRV{Target: ".", Port: 1})
	}
	path := tempPath(t)
	writeFileAtomic(t, path, strings.Join(lines, "\n"))
	got, faults := newFinder(t, z, "file:"+path).Find(t.Context())
	if len(got) != MaxAddresses || len(faults) != 1 || !strings.Contains(faults[0].Error(), fmt.Sprint(MaxAddresses+1, " addresses")) {
		t.Errorf("%d addresses, faults %v", len(got), faults)
	}
	if _, faults := newFinder(t, z, "srv:many").Find(t.Context()); len(faults) != maxErrorsPerSource+1 ||
		!strings.Contains(faults[maxErrorsPerSource].Error(), "more errors") {
		t.Errorf("%d faults: %v", len(faults), faults)
	}
}

// A hanging source must not affect the others, even if its resolver ignores the context and Find is called
// repeatedly.
func TestFind_SourceHangs_ReturnsOtherSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		z := &fakeZone{hosts: map[string][]string{"web": {"10.0.0.1"}, "slow": {"10.0.0.2"}}, hang: map[string]chan struct{}{
			"slow": gate}}
		f := newFinder(t, z, "dns:slow:1", "dns:web:1", "web-0:1")
		for round := range 3 {
			begin := time.Now()
			expectFind(t, f, "10.0.0.1:1 web-0:1", "dns:slow:1: no response yet")
			if took := time.Since(begin); took > LookupTimeout {
				t.Errorf("round %d took %v", round, took)
			}
		}
		if z.hungQueries != 1 {
			t.Errorf("%d questions pile up", z.hungQueries)
		}
		z.mu.Lock()
		z.hang = nil
		z.mu.Unlock()
		close(gate)
		expectFind(t, f, "10.0.0.1:1 10.0.0.2:1 web-0:1")
	})
}

// On a starved machine, the caller's deadline can pass before any goroutine has run.
func TestFind_AddressesThatNeedNoLookup_NeverTimeOut(t *testing.T) {
	f, err := Parse([]string{"10.0.0.1:5626", "web-1:5626"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if addresses, errs := f.Find(ctx); len(addresses) != 2 || len(errs) > 0 {
		t.Errorf("got %v, %v", addresses, errs)
	}
}

func TestFind_ContextCanceled_Returns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		defer close(gate)
		f := newFinder(t, &fakeZone{hang: map[string]chan struct{}{"slow": gate}}, "dns:slow:1", "web-0:1")
		stopped := errors.New("the node is stopping")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(stopped) })
		begin := time.Now()
		got, faults := f.Find(ctx)
		if len(got) != 1 || len(faults) != 1 || !errors.Is(faults[0], stopped) || time.Since(begin) != time.Second {
			t.Errorf("%v, %v, after %v", got, faults, time.Since(begin))
		}
	})
}

// Two concurrent callers both get the complete result.
func TestFind_ConcurrentCalls_BothSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		z := &fakeZone{hosts: map[string][]string{"slow": {"10.0.0.2"}}, hang: map[string]chan struct{}{"slow": gate}}
		f := newFinder(t, z, "dns:slow:1")
		time.AfterFunc(time.Second, func() { close(gate) })
		done := make(chan bool)
		for range 2 {
			go func() { expectFind(t, f, "10.0.0.2:1"); done <- true }()
		}
		<-done
		<-done
	})
}

// ipv6DroppingResolver drops queries for IPv6 addresses, as some name servers do. Such a lookup blocks until its
// context is done.
type ipv6DroppingResolver struct{ fakeZone }

func (r *ipv6DroppingResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if network != "ip4" {
		<-ctx.Done()
		return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
	}
	return r.fakeZone.LookupNetIP(ctx, network, host)
}

func TestFind_IPv6LookupHangs_ReturnsIPv4(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &ipv6DroppingResolver{fakeZone{hosts: map[string][]string{"web": {"10.0.0.1"}}}}
		for range 20 {
			expectFind(t, newFinder(t, r, "dns:web:1"), "10.0.0.1:1", "lookup web: i/o timeout")
		}
	})
}

// A slow lookup continues in the background, and the next Find uses its result.
func TestFind_SlowLookup_ReturnsPreviousResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		z := &fakeZone{hosts: map[string][]string{"web": {"10.0.0.1"}}}
		f := newFinder(t, z, "dns:web:1")
		hurried := func() ([]string, []error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return f.Find(ctx)
		}
		expectFind(t, f, "10.0.0.1:1")
		z.hang = map[string]chan struct{}{"web": gate}
		z.set("web", "10.0.0.2")
		if found, faults := hurried(); len(faults) != 1 || !slices.Equal(found, []string{"10.0.0.1:1"}) {
			t.Errorf("during the lookup: %v %v", found, faults)
		}
		close(gate)
		synctest.Wait()
		z.mu.Lock()
		z.hang = map[string]chan struct{}{"web": make(chan struct{})}
		z.mu.Unlock()
		if found, faults := hurried(); len(faults) != 1 || !slices.Equal(found, []string{"10.0.0.2:1"}) {
			t.Errorf("after the lookup: %v %v", found, faults)
		}
		close(z.hang["web"])
	})
}
