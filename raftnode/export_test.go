package raftnode

import (
	"math/rand/v2"
	"net"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// Outside is the part of a search that package raftnode_test provides: the HTTP API of each
// sidecar, and programs that use it. httpapi imports this package, so tests in this package cannot
// import httpapi.
var Outside struct {
	// Serve serves the API of a node. stop breaks all connections, as the end of the process does.
	Serve func(n *Node, clock Clock, l net.Listener) (stop func())
	// Programs starts programs that run until the storm ends. finish waits for them and checks what
	// they believed.
	Programs func(*Storm) (finish func())
}

// Storm is what the programs of a search know of a storm.
type Storm struct {
	Net      *simnet.Net
	Sidecars []StormSidecar
	Until    time.Time
	Rand     *rand.Rand // for the caller's goroutine
	Note     func(format string, args ...any)
	Fail     func(format string, args ...any)
	Count    func(what string, n int)
	// MustBeFree makes the next calm phase demand that nobody holds a lock.
	MustBeFree func(lock string)
}

// StormSidecar is a sidecar of a storm.
type StormSidecar struct {
	Name  string
	Clock Clock // of its machine
	Up    func() bool
}

// APIPort is the port of each sidecar's API.
const APIPort = ":5625"

// serveAPI serves the HTTP API of the host's node on the simulated network.
func (h *host) serveAPI(n *Node) (stop func()) {
	l, err := h.w.net.Host(h.name).Listen(APIPort)
	if err != nil {
		h.w.t.Errorf("listen: %v", err)
		return func() {}
	}
	return Outside.Serve(n, h.clock, l)
}

// programs starts the programs of a storm.
func (s *search) programs(until time.Time) (finish func()) {
	storm := &Storm{
		Net: s.w.net, Until: until, Rand: rand.New(rand.NewPCG(s.seed, uint64(time.Since(s.begun)))), Note: s.note,
		Fail: s.fail, Count: s.sum.add,
		MustBeFree: func(lock string) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.vain = append(s.vain, lease.Command{Name: lock})
		},
	}
	for _, b := range s.boxes {
		if b.ran && !b.obsolete {
			storm.Sidecars = append(storm.Sidecars, StormSidecar{b.name, b.clock, func() bool { return b.host.up() != nil }})
		}
	}
	return Outside.Programs(storm)
}
