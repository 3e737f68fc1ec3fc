//go:build e2e

package hostile_test

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/chaos"
)

var each = flag.Duration("hostile", time.Second, "how long each behaviour lasts")

// The memory of a sidecar, as in the manifests of deploy/.
const (
	memoryGoal  = "GOMEMLIMIT=180MiB"
	memoryLimit = 256 << 20
)

func TestMain(m *testing.M) {
	runLoad()
	os.Exit(chaos.Main(m))
}

// TestCatalogue_OneHostileClient_OthersKeepLocks attacks the first Raft leader of a full group,
// because all others depend on it. The leader may change.
func TestCatalogue_OneHostileClient_OthersKeepLocks(t *testing.T) {
	g := chaos.Plan(t, 3, "--ops-addr", "127.0.0.1:0")
	for _, n := range g.Nodes {
		n.Env = []string{memoryGoal}
		n.Start()
	}
	g.AwaitReady()
	fill(t, g.Nodes)
	attacked := g.Leader()
	another := g.Others(attacked)[0]
	ops := regexp.MustCompile(`msg="serving probes and metrics" addr=(\S+)`).FindStringSubmatch(attacked.Log())[1]
	hold := attacked.Hold("/v1/locks/of-a-stream", "ttl", ttl.String()).Begun(t)
	hold.Await(ttl, "held")
	all := others(t, attacked, another, ops)

	var table strings.Builder
	fmt.Fprintf(&table, "\n| behaviour | clients | slowest renewal of others | peak memory |\n|---|---|---|---|\n")
	for i := range catalogue {
		b := &catalogue[i]
		t.Run(b.name, func(t *testing.T) {
			for _, n := range g.Nodes {
				n.ResetPeak()
			}
			addr := attacked.API
			if b.ops {
				addr = ops
			}
			stop := b.attack(t, addr)
			slowest := check(t, all, *each)
			unread := unread(t, addr)
			stop()
			var peak int64
			for _, n := range g.Nodes {
				peak = max(peak, n.Peak())
			}
			if peak += unread; peak > memoryLimit {
				t.Errorf("a sidecar took %d MiB, with %d MiB in the kernel", peak>>20, unread>>20)
			}
			for _, f := range hold.Drain() {
				if f.Event == "lost" {
					t.Errorf("the hold of another client: %s", f)
				}
			}
			hold.WantOpen()
			fmt.Fprintf(&table, "| %s | %d | %d ms | %d MiB |\n", b.name, b.clients, slowest.Milliseconds(), peak>>20)
		})
	}
	t.Log(table.String())
}

// fill fills the group nearly to its limits, and makes the locks that the catalogue names.
func fill(t *testing.T, nodes []*chaos.Node) {
	t.Helper()
	const (
		locks   = 36_000 // of 40,000
		size    = 350    // bytes of metadata of each, of 32 MiB together
		clients = 64
	)
	node := nodes[0]
	node.Post("/v1/locks/"+heldLock, "ttl", "1h").Want(t, 201)
	for range 16 {
		node.Post("/v1/locks/"+semaphore, "ttl", "1h", "limit", "16", "metadata.k", long(lease.MaxMetadataBytes-1)).Want(t, 201)
	}
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer client.CloseIdleConnections()
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			for i := c; i < locks && !t.Failed(); i += clients {
				resp, err := client.PostForm(fmt.Sprintf("http://%s/v1/locks/full-%d", nodes[i%len(nodes)].API, i),
					url.Values{"ttl": {"1h"}, "metadata.k": {long(size)}})
				if err != nil {
					t.Error(err)
					return
				}
				if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusCreated {
					t.Errorf("lock %d: status %d, %v", i, resp.StatusCode, err)
				}
				resp.Body.Close()
			}
		})
	}
	all.Wait()
}

// unread returns the memory that the kernel takes for what clients of an address have sent and the
// sidecar has not read, or the other way round. It counts towards the memory of a container.
func unread(t *testing.T, addr string) (sum int64) {
	t.Helper()
	ip, err := netip.ParseAddrPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	b := ip.Addr().As4()
	slices.Reverse(b[:])
	local := fmt.Sprintf("%X:%04X", b, ip.Port())
	sockets, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(sockets)) {
		if f := strings.Fields(line); f[1] == local && f[3] != listening {
			var sent, received int64
			if _, err := fmt.Sscanf(f[4], "%X:%X", &sent, &received); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			sum += sent + received
		}
	}
	return sum
}

const listening = "0A" // state of a socket in /proc/net/tcp
