package raftnode

import (
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// ExternalHooks holds the parts of a simulation that package raftnode_test provides: the HTTP API of each sidecar and
// the programs that use it. Tests in this package cannot import httpapi, because it imports this package.
var ExternalHooks struct {
	// Serve serves a node's API. The stop function breaks all connections, as a process exit does.
	Serve func(n *Node, clock Clock, l net.Listener) (stop func())
	// Programs starts client programs that run until fault injection stops. The finish function waits for them and
	// checks the lock ownership that they observed.
	Programs func(*NemesisRun) (finish func())
	// SetClock makes a client use a test clock.
	SetClock func(*client.Client, func() time.Duration)
}

// NemesisRun describes one period of fault injection to the client programs of a simulation.
type NemesisRun struct {
	Net      *simnet.Net
	Sidecars []SimSidecar
	Until    time.Time
	Rand     *rand.Rand // for use by the calling goroutine only
	Logf     func(format string, args ...any)
	Errorf   func(format string, args ...any)
	Count    func(what string, n int)
	// MustBeFree makes the next heal phase verify that the lock is not held.
	MustBeFree func(lock string)
}

// These arguments of NemesisRun.Count name what must happen in every run of TestSimulation.
const (
	StatHolderClosed = "holders' connections closed by a proxy"
	StatHolderReset  = "holders' connections reset"
	StatProvenDirect = "provably direct pipelines"

	StatPlainForceReleased = "plain clients force-released"
)

// StatPlainTransferred is too rare to be required of a short run.
const StatPlainTransferred = "plain leaders transferred"

// SimSidecar is a sidecar that takes part in a NemesisRun.
type SimSidecar struct {
	Name  string
	Clock Clock // the clock of its host
	Up    func() bool
}

// APIPort is the port of each sidecar's API.
const APIPort = ":5625"

// AdminHost is the Host header with which a request reaches the handler of the admin socket.
const AdminHost = "admin"

// serveAPI serves the HTTP API of the host's node on the simulated network.
func (h *testHost) serveAPI(n *Node) (stop func()) {
	l, err := h.cluster.net.Host(h.name).Listen(APIPort)
	if err != nil {
		h.cluster.t.Errorf("listen: %v", err)
		return func() {}
	}
	return ExternalHooks.Serve(n, h.clock, l)
}

// startPrograms starts the client programs for one period of fault injection.
func (s *simulation) startPrograms(until time.Time) (finish func()) {
	storm := &NemesisRun{
		Net: s.cluster.net, Until: until, Rand: rand.New(rand.NewPCG(s.seed, uint64(time.Since(s.startedAt)))), Logf: s.tracef,
		Errorf: s.errorf, Count: s.stats.add,
		MustBeFree: func(lock string) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.abandoned = append(s.abandoned, lease.Command{Name: lock})
		},
	}
	for _, b := range s.hosts {
		if b.everStarted && !b.obsolete {
			storm.Sidecars = append(storm.Sidecars, SimSidecar{b.name, b.clock, func() bool { return b.testHost.runningNode() != nil }})
		}
	}
	return ExternalHooks.Programs(storm)
}

// DirectTransport vouches that its connections are direct, because a client cannot describe a simulated connection.
type DirectTransport struct{ http.RoundTripper }

func (d DirectTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Sidelock-Socket", "direct")
	return d.RoundTripper.RoundTrip(r)
}
