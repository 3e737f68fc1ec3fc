//go:build e2e

package conformance

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These tests cover a comma-separated list in SIDELOCK_SERVER. None depends on the entry that a client tries first.

// The server rejects every request, so "forbidden" shows that a client has accepted the list.
func TestServerList_Syntax_IsSameInAllClients(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ list, want string }{
		"white space":           {" http://ADDR ,\thttp://ADDR ", "forbidden"},
		"trailing slash":        {"http://ADDR/,http://ADDR/", "forbidden"},
		"default scheme":        {"ADDR,http://ADDR", "forbidden"},
		"path in only entry":    {" http://ADDR/locks ", "forbidden"},
		"empty entry":           {"ADDR, ,ADDR", "invalid"},
		"trailing comma":        {"ADDR,", "invalid"},
		"two schemes":           {"ADDR,https://ADDR", "invalid"},
		"remote without scheme": {"http://ADDR,0.0.0.0:1", "invalid"},
		"path":                  {"http://ADDR/locks,http://ADDR/locks", "invalid"},
		"sockets":               {"unix:///a.sock,unix:///b.sock", "invalid"},
		"credentials":           {"http://ADDR,http://user@ADDR", "invalid"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				writeProblem(w, http.StatusForbidden, "forbidden")
			}))
			t.Cleanup(server.Close)
			list := strings.ReplaceAll(tt.list, "ADDR", server.Listener.Addr().String())
			wantLeaderResult(startAll(t, list), "a", tt.want)
		})
	}
}

func writeProblem(w http.ResponseWriter, status int, code string) {
	_ = http.NewResponseController(w).EnableFullDuplex() // the body of a pipeline request never ends
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"code":%q,"status":%d,"retryable":%t}`, code, status, status >= http.StatusInternalServerError)
}

func TestServerList_EntryDoesNotResolve_UsesOthers(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	list := "http://first.invalid:5625,http://" + n.API + ",http://last.invalid:5625"
	wantLeaderResult(startAll(t, list), "read", "leader")
	for _, p := range startAll(t, list) {
		p.acquire("a", p.lockName("resolved"), longTTL)
		p.send("save", "a", "04")
		p.await("a", "saved")
		p.finish("a")
	}
}

func TestServerList_EscapedCommaInSocketPath_IsNoSeparator(t *testing.T) {
	t.Parallel()
	n, socket := startNodeWithSocket(t)
	if err := os.Symlink(socket, filepath.Join(n.Dir, "a,b")); err != nil {
		t.Fatal(err)
	}
	wantLeaderResult(startAllOnUnixSocket(t, filepath.Join(n.Dir, "a%2Cb")), "read", "leader")
}

func TestServerList_KilledOnDirectConnection_ReleasesAtOnce(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	wantReleaseOnKill(t, n, "SIDELOCK_SERVER=127.0.0.1:1,"+n.API)
}

// listCluster is a cluster of three nodes, and programs whose list names two of them. The programs are connected to the
// node inUse. The competitor uses the third node.
type listCluster struct {
	*fixture
	cluster      *testcluster.Cluster
	inUse, spare *testcluster.Node
	programs     []*program
}

// startListCluster has each program acquire a lock with a long TTL in its task "holder", and queues a competitor for it.
// The function entries returns what precedes the spare node in the list.
func startListCluster(t *testing.T, entries func(inUse *testcluster.Node) string) *listCluster {
	t.Helper()
	cluster := testcluster.StartWithLinks(t, 3)
	leader := cluster.Leader()
	others := cluster.NodesExcept(leader)
	c := &listCluster{newFixture(t, nil, "", "http://"+leader.API), cluster, others[0], others[1], nil}
	c.spare.Kill() // so that no program chooses it
	c.programs = startAll(t, entries(c.inUse)+","+c.spare.API)
	for _, p := range c.programs {
		p.acquire("holder", p.lockName("holder"), longTTL)
		c.startCompetitor(p, "holder", p.lockName("holder"), false)
	}
	c.spare.Start()
	c.spare.AwaitReady()
	return c
}

// awaitHolders waits until the given number of programs have their task "holder" connected to a node.
func (c *listCluster) awaitHolders(n *testcluster.Node, want int) {
	c.t.Helper()
	node := newFixture(c.t, nil, "", "http://"+n.API).competitor
	testcluster.Eventually(c.t, testenv.Timeout, "the holders on "+n.Name, func() error {
		var list api.ClientList
		err := node.Do(c.t.Context(), http.MethodGet, "/v1/clients", nil, &list)
		holders := slices.DeleteFunc(list.Clients, func(c api.ConnectedClient) bool {
			return !strings.HasPrefix(c.Name, "holder-")
		})
		if err == nil && len(holders) != want {
			return fmt.Errorf("they are %+v, want %d", holders, want)
		}
		return err
	})
}

// wantKeptUntilFinished fails the test unless the task still has its lock, and the competitor gets it only afterward.
func (c *listCluster) wantKeptUntilFinished(task string) {
	c.t.Helper()
	for _, p := range c.programs {
		p.wantHolding(task)
		if holders := c.lockState(p.lockName(task)).Holders; len(holders) != 1 || holders[0].Token != p.token(task) {
			c.t.Errorf("%s: the holders are %+v, want the token %d", p.name, holders, p.token(task))
		}
		p.finish(task)
		p.wantStoppedBeforeNextGrant(task)
	}
}

// A client closes its old connection after it has moved. A node that was cut off or paused acts on that close only when it
// is back, and must not release the lock even if the connection was direct.
func TestServerList_NodeInUseFails_KeepsLockWithoutOverlap(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct{ start, end func(c *listCluster) }{
		"killed": {
			start: func(c *listCluster) { c.inUse.Kill() },
		},
		"cut off": {
			start: func(c *listCluster) { c.cluster.Links.Isolate(c.inUse.Name) },
			end:   func(c *listCluster) { c.cluster.Links.HealAll() },
		},
		"paused": {
			start: func(c *listCluster) { (&realSidecar{c.t, c.inUse}).hang() },
			end:   func(c *listCluster) { c.inUse.Resume() },
		},
	} {
		for _, path := range []string{"direct", "proxy"} {
			t.Run(name+"/"+path, func(t *testing.T) {
				t.Parallel()
				c := startListCluster(t, func(n *testcluster.Node) string {
					if path == "proxy" {
						return startProxy(t, "tcp", "127.0.0.1:0", n.API).addr
					}
					return n.API
				})
				c.wantLocksToSurvive(fault.start, fault.end)
			})
		}
	}
}

// wantLocksToSurvive injects a fault, and ends it once the programs have moved, unless endFault is nil. Besides the task
// "holder", each program has one whose lock expires unless the spare node renews it.
func (c *listCluster) wantLocksToSurvive(startFault, endFault func(*listCluster)) {
	const renewedTTL = 2 * ttl // allows for the time that a node needs to notice that it is cut off
	for _, p := range c.programs {
		p.acquire("renewed", p.lockName("renewed"), renewedTTL)
		c.startCompetitor(p, "renewed", p.lockName("renewed"), false)
	}
	startFault(c)
	c.awaitHolders(c.spare, len(c.programs))
	expired := time.After((renewedTTL + 1) * time.Second)
	if endFault != nil {
		endFault(c)
		c.inUse.AwaitReady()
		c.awaitHolders(c.inUse, 0) // it has seen the old connections close
	}
	<-expired
	c.wantKeptUntilFinished("holder")
	c.wantKeptUntilFinished("renewed")
}

// The connection to the node in use stays open, so a client must not keep returning to the entry that follows it.
func TestServerList_TwoEntriesHang_MovesToThird(t *testing.T) {
	t.Parallel()
	second := testcluster.FreeAddresses(t, 1)[0]
	c := startListCluster(t, func(n *testcluster.Node) string { return n.API + "," + second })
	unresponsive, err := net.Listen("tcp", second) // the kernel accepts connections, but nothing responds
	if err != nil {
		t.Fatal(err)
	}
	defer unresponsive.Close()
	(&realSidecar{t, c.inUse}).hang()
	c.awaitHolders(c.spare, len(c.programs))
	c.wantKeptUntilFinished("holder")
}

// Only the connection is broken, as when a firewall has dropped its state, and the other entry is of no use.
func TestServerList_ConnectionGoesSilent_ReturnsToSameEntry(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unresponsive.Close() })
	for name, other := range map[string]string{"refuses": "127.0.0.1:1", "hangs": unresponsive.Addr().String()} {
		for _, l := range languages(t) {
			t.Run(name+"/"+l.name, func(t *testing.T) {
				t.Parallel()
				resume := newDelay(t, `"resume"`)
				resume.end() // it only detects the request
				proxy := startProxy(t, "tcp", "127.0.0.1:0", n.API, newDelay(t, "stalled"), resume)
				p := start(t, l, []string{"SIDELOCK_SERVER=" + proxy.addr + "," + other})
				p.acquire("holder", p.lockName(name+"-holder"), longTTL)
				p.send("lock", "next", p.lockName(name+"-stalled"), "-", longTTL) // this request blocks the connection
				testcluster.Eventually(t, testenv.Timeout, "the lock to be resumed", func() error {
					if !resume.started.Load() {
						return errors.New("the proxy has seen no such request")
					}
					return nil
				})
				p.wantHolding("holder")
				p.finish("holder")
			})
		}
	}
}

// namedServer is a TLS server that is always unavailable, so that a client tries the other entries too.
type namedServer struct {
	entry            string
	pipelines, reads atomic.Int64
}

// startNamedServer starts a server that clients know as host, and whose certificate is valid only for certifiedHost.
func startNamedServer(t *testing.T, ca *testca.CA, host, certifiedHost string) *namedServer {
	t.Helper()
	cert, err := tls.X509KeyPair(ca.IssueServerCert(t, func(c *x509.Certificate) {
		c.DNSNames, c.IPAddresses = []string{certifiedHost}, nil
		if ip := net.ParseIP(certifiedHost); ip != nil {
			c.DNSNames, c.IPAddresses = nil, []net.IP{ip}
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	s := &namedServer{}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != s.entry {
			t.Errorf("a request to %s has the Host header %s", s.entry, r.Host)
		}
		if r.Method == http.MethodGet {
			s.reads.Add(1)
		} else {
			s.pipelines.Add(1)
		}
		writeProblem(w, http.StatusServiceUnavailable, "not_ready")
	}))
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	s.entry = net.JoinHostPort(host, port)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // some handshakes are meant to fail
	server.StartTLS()
	t.Cleanup(server.Close)
	return s
}

func TestServerList_TLSAndHost_UseNameOfEntry(t *testing.T) {
	t.Parallel()
	const name, ip = "localhost", "127.0.0.1"
	ca := testca.New(t)
	caEnv := "SIDELOCK_API_CA=" + testca.WriteFile(t, ca.PEM())
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			byName, byIP := startNamedServer(t, ca, name, name), startNamedServer(t, ca, ip, ip)
			p := start(t, l, []string{caEnv, "SIDELOCK_SERVER=" + byName.entry + "," + byIP.entry})
			p.repeatUntil(func() bool { return byName.reads.Load() > 0 && byIP.reads.Load() > 0 }, "leader", "read", "any")
			p.repeatUntil(func() bool { return byName.pipelines.Load() > 0 && byIP.pipelines.Load() > 0 },
				"lock", "a", "any", 0, ttl)
		})
	}
	t.Run("certificate of another entry", func(t *testing.T) {
		byName, byIP := startNamedServer(t, ca, name, ip), startNamedServer(t, ca, ip, name)
		programs := startAll(t, byName.entry+","+byIP.entry, caEnv)
		for _, p := range programs {
			p.send("leader", "read", "any")
		}
		for _, p := range programs {
			testcluster.Eventually(t, testenv.Timeout, p.name+": the read to fail", func() error {
				if p.count("read", "unavailable")+p.count("read", "error") == 0 {
					return errors.New("it has not")
				}
				return nil
			})
		}
		if n := byName.reads.Load() + byIP.reads.Load(); n > 0 {
			t.Errorf("%d requests were sent to a server with the wrong certificate", n)
		}
	})
}

// repeatUntil sends a command, and sends it again whenever its task reports "unavailable", until done returns true.
func (p *program) repeatUntil(done func() bool, command, task string, words ...any) {
	p.t.Helper()
	sent := 0
	testcluster.Eventually(p.t, testenv.Timeout, p.name+": "+command, func() error {
		if done() {
			return nil
		}
		if p.count(task, "unavailable") == sent {
			p.send(command, append([]any{task}, words...)...)
			sent++
		}
		return fmt.Errorf("the condition is not met after %d attempts", sent)
	})
}
