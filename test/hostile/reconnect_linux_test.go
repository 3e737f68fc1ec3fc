//go:build e2e && long

package hostile_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/httpapi/service"
	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// One key floods a follower over TLS, while the connection of another key's client breaks.
func TestCrowd_ReconnectWithTLS_OtherKeyKeepsHolds(t *testing.T) {
	connectionPerRequest := func(clients int) func(*sharedNode) []crowd {
		return func(*sharedNode) []crowd { return []crowd{{Clients: clients, Request: get("/v1/locks/web.a")}} }
	}
	for _, tt := range []struct {
		name    string
		source  string // of the flood; the other key connects from 127.0.0.1
		rsaBits int
		crowds  func(*sharedNode) []crowd
	}{
		{"handshakes from another host", "127.200.0.1", 4096, connectionPerRequest(6000)},
		{"handshakes from the same host", "127.0.0.1", 2048, connectionPerRequest(1500)},
		{"resumes from another host", "127.200.0.1", 4096, largeResumesAndRenewals},
		{"resumes from the same host", "127.0.0.1", 2048, largeResumesAndRenewals},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startFollowerWithRSA(t, tt.rsaBits)
			crowds := tt.crowds(n)
			for i := range crowds {
				c := &crowds[i]
				c.Addr = n.API
				c.TLS = true
				c.Source = net.ParseIP(tt.source)
				c.Request = withKey("web-0", c.Request)
			}
			holder := startHolder(t, n.url, 12_000)
			startCrowds(t, crowds)
			<-time.After(crowdDuration / 2)
			holder.breakConnections()
			<-time.After(service.DefaultTTL)

			lost := holder.lost.Load()
			peak := n.PeakMemory()
			t.Logf("%d holds lost; %d connections; peak memory: %d MiB", lost, len(holder.conns), peak>>20)
			if lost > 0 && testenv.Timing() {
				t.Errorf("the other key lost %d holds", lost)
			}
			if peak > 512<<20 {
				t.Error("the follower exceeded the memory limit of the manifests")
			}
		})
	}
}

// largeResumesAndRenewals returns crowds that keep opening pipelines to resume multi-locks, and that renew a large lease.
func largeResumesAndRenewals(n *sharedNode) []crowd {
	n.createLargeLease()
	crowds := []crowd{{Clients: 1300, Request: strings.Replace(put("/v1/leases/"+largeLease, ""), connectionClose, "", 1), Repeat: true}}
	for i := range 100 {
		var names []string
		for j := range 16 {
			names = append(names, fmt.Sprintf("web.%d.%d%s", i, j, filler(240)))
		}
		id := fmt.Sprintf("lease-%020d", i)
		n.send("web-0", "POST", "/v1/locks", "ttl=1h&lease="+id+"&names="+strings.Join(names, "&names="))
		resume := `"op":"resume","lease":"` + id + `","names":["` + strings.Join(names, `","`) + `"]`
		crowds = append(crowds, crowd{Clients: 6, Request: pipeline(100, resume) + lastChunk})
	}
	return crowds
}

// startFollowerWithRSA starts three nodes with the memory settings of the manifests. Their certificate has an RSA key, with
// which a handshake costs the server much more than the client.
func startFollowerWithRSA(t *testing.T, bits int) *sharedNode {
	testenv.Require(t, "openssl")
	cert := filepath.Join(t.TempDir(), "cert.pem")
	key := filepath.Join(t.TempDir(), "key.pem")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", fmt.Sprint("rsa:", bits), "-nodes", "-subj", "/CN=test",
		"-out", cert, "-keyout", key).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cluster := testcluster.NewUnstarted(t, 3, "--api-auth-file", testca.WriteFile(t, []byte(authFile)), "--peer-insecure",
		"--api-tls-cert", cert, "--api-tls-key", key)
	for _, n := range cluster.Nodes {
		n.Env = []string{"GOMEMLIMIT=358MiB"}
		n.Start()
	}
	for _, node := range cluster.Nodes {
		n := &sharedNode{Node: node, t: t, cluster: cluster, url: "https://" + node.API}
		n.connect()
		if leader := n.AdminRequest("GET", "/v1/cluster").Body.RaftLeader; leader != nil && leader.Name != n.Name {
			return n
		}
	}
	t.Fatal("no node is a follower")
	return nil
}

// holder is a Go client of the key pay, with many locks at the default TTL.
type holder struct {
	conns chan net.Conn // opened since the latest breakConnections
	lost  atomic.Int64
}

func startHolder(t *testing.T, url string, locks int) *holder {
	h := &holder{conns: make(chan net.Conn, 1<<20)}
	c, err := client.New(url, client.WithAPIKey("pay"+keySuffix), client.WithTransport(&http.Transport{
		TLSClientConfig: crowdTLS,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err == nil {
				h.conns <- conn
			}
			return conn, err
		},
	}))
	if err != nil {
		t.Fatal(err)
	}
	const workers = 100
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := w; i < locks; i += workers {
				grant, err := c.Lock(t.Context(), fmt.Sprint("pay.", i), client.LockOptions{})
				if err != nil {
					t.Error(err)
					return
				}
				grant.Detach()
				context.AfterFunc(grant.Context(), func() { h.lost.Add(1) })
			}
		})
	}
	wg.Wait()
	return h
}

func (h *holder) breakConnections() {
	for range len(h.conns) {
		(<-h.conns).Close()
	}
}
