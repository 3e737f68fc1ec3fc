package discover

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// dnsServer is a loopback DNS server for UDP and TCP. It serves names under "test" from a fakeZone and responds to
// all others with REFUSED. It ignores queries for names that start with "hang". For names that start with "half", it
// returns the IPv4 addresses but fails IPv6 queries. It fails all queries under "broken.test".
type dnsServer struct{ z *fakeZone }

// serveDNS starts a DNS server and returns a resolver that uses it. UDP and TCP use separate ports, because a port
// that is free for one may be in use for the other.
func serveDNS(t *testing.T, z *fakeZone) *net.Resolver {
	t.Helper()
	s := dnsServer{z}
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { udp.Close() })
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tcp.Close() })
	go s.serveUDP(udp)
	go s.serveTCP(tcp)
	return &net.Resolver{PreferGo: true, StrictErrors: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		server := udp.LocalAddr()
		if strings.HasPrefix(network, "tcp") {
			server = tcp.Addr()
		}
		return (&net.Dialer{}).DialContext(ctx, network, server.String())
	}}
}

const maxPacket = 1232

func (s dnsServer) serveUDP(conn net.PacketConn) {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		out := s.respond(buf[:n], false)
		if len(out) > maxPacket {
			out = s.respond(buf[:n], true) // truncate, so that the client retries over TCP
		}
		if len(out) > 0 {
			_, _ = conn.WriteTo(out, from) // an error means that the client is gone
		}
	}
}

func (s dnsServer) serveTCP(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			head := make([]byte, 2)
			if _, err := io.ReadFull(conn, head); err != nil {
				return
			}
			in := make([]byte, binary.BigEndian.Uint16(head))
			if _, err := io.ReadFull(conn, in); err != nil {
				return
			}
			out := s.respond(in, false)
			_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(out))), out...))
		}()
	}
}

// respond returns the response to a query, or nil if the server ignores it.
func (s dnsServer) respond(in []byte, truncated bool) []byte {
	var m dnsmessage.Message
	if m.Unpack(in) != nil || len(m.Questions) != 1 {
		return nil
	}
	q := m.Questions[0]
	name := strings.TrimSuffix(q.Name.String(), ".")
	out := dnsmessage.Message{Header: dnsmessage.Header{ID: m.ID, Response: true, Authoritative: true,
		Truncated: truncated}, Questions: m.Questions}
	switch {
	case strings.HasPrefix(name, "hang"):
		return nil
	case !strings.HasSuffix(name, ".test"):
		out.RCode = dnsmessage.RCodeRefused
	case strings.HasPrefix(name, "half") && q.Type == dnsmessage.TypeAAAA, strings.HasSuffix(name, ".broken.test"):
		out.RCode = dnsmessage.RCodeServerFailure
	case truncated:
	default:
		var known bool
		out.Answers, known = s.records(q, name)
		if !known {
			out.RCode = dnsmessage.RCodeNameError
		}
	}
	packed, err := out.Pack()
	if err != nil {
		panic(err)
	}
	return packed
}

func (s dnsServer) records(q dnsmessage.Question, name string) (answers []dnsmessage.Resource, known bool) {
	s.z.mu.Lock()
	defer s.z.mu.Unlock()
	add := func(body dnsmessage.ResourceBody) {
		answers = append(answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name,
			Class: dnsmessage.ClassINET, TTL: 1}, Body: body})
	}
	hosts, isHost := s.z.hosts[name]
	for _, host := range hosts {
		switch addr := netip.MustParseAddr(host); {
		case addr.Is4() && q.Type == dnsmessage.TypeA:
			add(&dnsmessage.AResource{A: addr.As4()})
		case addr.Is6() && q.Type == dnsmessage.TypeAAAA:
			add(&dnsmessage.AAAAResource{AAAA: addr.As16()})
		}
	}
	services, isService := s.z.srvs[name]
	for _, r := range services {
		if q.Type == dnsmessage.TypeSRV {
			add(&dnsmessage.SRVResource{Priority: r.Priority, Weight: r.Weight, Port: r.Port,
				Target: dnsmessage.MustNewName(r.Target)})
		}
	}
	return answers, isHost || isService
}

// This test uses Go's resolver against a server that speaks the DNS protocol.
func TestFind_RealDNSServer_ResolvesNames(t *testing.T) {
	var many, found []string
	for i := range 150 {
		many = append(many, fmt.Sprintf("10.0.1.%d", 100+i))
		found = append(found, many[i]+":1")
	}
	z := &fakeZone{
		hosts: map[string][]string{
			"web.test": {"10.0.0.3", "10.0.0.2", "fd00::2"}, "four.test": {"10.0.0.4"}, "six.test": {"fd00::6"}, "half.test": {"10.0.0.5"}, "many.test": many,
		},
		srvs: map[string][]net.SRV{"_peer._tcp.web.test": {{Target: "web.test.", Port: 7}, {Target: "six.test.", Port: 5626},
			{Target: "gone.test.", Port: 1}}},
	}
	r := serveDNS(t, z)
	for _, c := range []struct {
		spec, found string
		faults      []string
	}{
		{"dns:web.test.:5626", "10.0.0.2:5626 10.0.0.3:5626 [fd00::2]:5626", nil},
		{"dns:four.test.:1", "10.0.0.4:1", nil},
		{"dns:six.test.:1", "[fd00::6]:1", nil},
		{"dns:many.test.:1", strings.Join(found, " "), nil},
		{"dns:gone.test.:1", "", []string{"gone.test. has no addresses"}},
		{"dns:half.test.:1", "10.0.0.5:1", []string{"server misbehaving"}},
		{"srv:_peer._tcp.web.test.", "10.0.0.2:7 10.0.0.3:7 [fd00::2]:7 [fd00::6]:5626", []string{"gone.test. has no addresses"}},
		{"srv:_peer._tcp.gone.test.", "", []string{"no such host"}},
		{"srv:four.test.", "", []string{"srv:four.test.: "}},
	} {
		t.Run(c.spec, func(t *testing.T) {
			expectFind(t, newFinder(t, r, c.spec), c.found, c.faults...)
		})
	}
	t.Run("a server that keeps quiet", func(t *testing.T) {
		f := newFinder(t, r, "dns:hang.test.:1", "dns:web.test.:5626")
		// On a slow machine, both lookups may time out. They continue in the background, for a later call to use.
		testenv.Eventually(t, "the addresses of the name that resolves", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			got, faults := f.Find(ctx)
			if len(faults) == 0 || !strings.Contains(faults[0].Error(), "dns:hang.test.:1") {
				t.Fatalf("%v, %v", got, faults)
			}
			return len(got) == 3
		})
	})
}

// searchListEnv is set in the child process that runs a test with a DNS search list.
const searchListEnv = "DISCOVER_TEST_SEARCH"

// A pod looks up a short name, whose IPv4 addresses are found through the cluster's search list. The bare name at the
// end of the list is outside the cluster, where DNS responds with REFUSED.
func TestHostSource_DNSRefusesExternalNames_NoError(t *testing.T) {
	if !inChildWithSearchList(t, "team.test svc.test") {
		return
	}
	z := &fakeZone{hosts: map[string][]string{"web.team.test": {"10.0.0.1"}}}
	expectFind(t, newFinder(t, serveDNS(t, z), "dns:web:1"), "10.0.0.1:1")
	expectFind(t, newFinder(t, serveDNS(t, z), "dns:other:1"), "", "server misbehaving")
}

// With ndots:5, even a fully qualified name is first tried in each search domain.
func TestFind_SearchDomainFails_SuggestsTrailingDot(t *testing.T) {
	if !inChildWithSearchList(t, "svc.test broken.test") {
		return
	}
	r := serveDNS(t, &fakeZone{
		hosts: map[string][]string{"web.team.test": {"10.0.0.1"}},
		srvs:  map[string][]net.SRV{"web.team.test": {{Target: "web.team.test.", Port: 1}}},
	})
	for _, spec := range []string{"dns:web.team.test%s:1", "srv:web.team.test%s"} {
		expectFind(t, newFinder(t, r, fmt.Sprintf(spec, "")), "", "trailing dot")
		expectFind(t, newFinder(t, r, fmt.Sprintf(spec, ".")), "10.0.0.1:1")
	}
}

// inChildWithSearchList reports whether this process has the search list. Otherwise it runs the test in one that does.
func inChildWithSearchList(t *testing.T, domains string) bool {
	t.Helper()
	if os.Getenv(searchListEnv) != "" {
		return true
	}
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	writeFileAtomic(t, conf, "nameserver 127.0.0.1\nsearch "+domains+"\noptions ndots:5\n")
	// Run the child in its own mount namespace.
	program := []string{"-rm", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, conf}
	if out, err := exec.Command("unshare", append(program, "true")...).CombinedOutput(); err != nil {
		testenv.Unavailable(t, "cannot mount a private resolv.conf with unshare: %v %s", err, out)
	}
	child := exec.Command("unshare", append(program, os.Args[0], "-test.run=^"+t.Name()+"$")...)
	child.Env = append(os.Environ(), searchListEnv+"=1")
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}
