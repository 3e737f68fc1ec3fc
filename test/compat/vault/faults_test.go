package vault

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/sidelock/sidelock/test/chaos"
)

var count = flag.Int("faults", 6, "how many faults to inject; 6 are one of each kind")

const (
	activeWithin = 2 * time.Minute
	lasts        = 5 * time.Second // how long a fault lasts after another server is active
	hearWithin   = time.Second     // for a server to hear of its loss after the repair
)

// fault is what happens to the active server.
type fault struct {
	name           string
	strike, repair func(*server)
	deaf           bool // the server cannot hear that it lost its lock: Consul's client has no timeout
	wakes          bool // after the repair, the server can answer a request before it hears of its loss
}

var faults = []fault{
	{name: "step-down", strike: (*server).stepDown, repair: func(*server) {}},
	{name: "stopped", strike: func(s *server) { s.signal(syscall.SIGTERM) }, repair: func(s *server) { s.kill(); s.start() }},
	{name: "killed", strike: (*server).kill, repair: (*server).start},
	{name: "paused", strike: func(s *server) { s.signal(syscall.SIGSTOP) },
		repair: func(s *server) { s.signal(syscall.SIGCONT) }, wakes: true},
	{name: "its sidecar killed", strike: func(s *server) { s.sidecar.Kill() },
		repair: func(s *server) { s.sidecar.Start() }},
	{name: "its sidecar paused", strike: func(s *server) { s.sidecar.Pause() },
		repair: func(s *server) { s.sidecar.Resume() }, deaf: true},
}

func TestActive_Faults_AnotherTakesOver(t *testing.T) {
	g := chaos.Start(t, 3)
	storage := t.TempDir()
	var servers []*server
	for _, n := range g.Nodes {
		servers = append(servers, newServer(t, n, storage))
	}
	secrets, err := servers[0].api.Sys().Init(&api.InitRequest{SecretShares: 1, SecretThreshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		s.key = secrets.KeysB64[0]
		s.api.SetToken(secrets.RootToken)
		s.unseal()
	}
	w := watch(t, servers)
	takeovers, overlaps := map[string][]time.Duration{}, map[string][]time.Duration{}
	for i := range *count {
		f := faults[i%len(faults)]
		old := w.awaitOne()
		struck := time.Now()
		f.strike(old)
		another := w.awaitAnother(old, struck)
		after := another.Sub(struck)
		time.Sleep(lasts)
		allowed := time.Duration(0)
		if f.deaf {
			allowed = time.Since(another) + hearWithin
		} else if f.wakes {
			allowed = hearWithin
		}
		f.repair(old)
		w.awaitOne()
		both := w.overlap(struck)
		t.Logf("%s: another server active after %v, both active for %v", f.name, after, both)
		if both > allowed {
			t.Errorf("%s: two servers were active for %v, allowed are %v", f.name, both, allowed)
		}
		takeovers[f.name], overlaps[f.name] = append(takeovers[f.name], after), append(overlaps[f.name], both)
	}
	var table strings.Builder
	for _, f := range faults {
		if all := takeovers[f.name]; len(all) > 0 {
			fmt.Fprintf(&table, "| %s | %d | %.1f–%.1f s | %.1f s |\n", f.name, len(all), slices.Min(all).Seconds(),
				slices.Max(all).Seconds(), slices.Max(overlaps[f.name]).Seconds())
		}
	}
	t.Logf("\n| active server | times | another one is active after | two are active for up to |\n|---|---|---|---|\n%s", &table)
}
