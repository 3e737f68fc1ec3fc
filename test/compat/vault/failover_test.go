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
	"github.com/sidelock/sidelock/test/support/testcluster"
)

var faultCount = flag.Int("faults", 6, "how many faults to inject; 6 are one of each kind")

const (
	activeTimeout        = 2 * time.Minute
	faultDuration        = 5 * time.Second // counted from when another server becomes active
	lossDetectionTimeout = time.Second     // for a repaired server to notice that it lost the lock
)

// fault is a failure that is injected into the active server.
type fault struct {
	name           string
	strike, repair func(*server)
	deaf           bool // the server cannot detect the lost lock, because Consul's client has no timeout
	wakes          bool // once repaired, the server may serve a request before it detects the lost lock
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

func TestFailover_ActiveServerFails_StandbyTakesOver(t *testing.T) {
	g := testcluster.Start(t, 3, "--enable-consul-api")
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
	w := startWatcher(t, servers)
	takeovers, overlaps := map[string][]time.Duration{}, map[string][]time.Duration{}
	for i := range *faultCount {
		f := faults[i%len(faults)]
		old := w.awaitOne()
		injectedAt := time.Now()
		f.strike(old)
		failoverAt := w.awaitAnother(old, injectedAt)
		after := failoverAt.Sub(injectedAt)
		time.Sleep(faultDuration)
		allowed := time.Duration(0)
		if f.deaf {
			allowed = time.Since(failoverAt) + lossDetectionTimeout
		} else if f.wakes {
			allowed = lossDetectionTimeout
		}
		f.repair(old)
		w.awaitOne()
		overlap := w.overlap(injectedAt)
		t.Logf("%s: another server active after %v, both active for %v", f.name, after, overlap)
		if overlap > allowed {
			t.Errorf("%s: two servers were active for %v, allowed are %v", f.name, overlap, allowed)
		}
		takeovers[f.name], overlaps[f.name] = append(takeovers[f.name], after), append(overlaps[f.name], overlap)
	}
	var table strings.Builder
	for _, f := range faults {
		if durations := takeovers[f.name]; len(durations) > 0 {
			fmt.Fprintf(&table, "| %s | %d | %.1f–%.1f s | %.1f s |\n", f.name, len(durations), slices.Min(durations).Seconds(),
				slices.Max(durations).Seconds(), slices.Max(overlaps[f.name]).Seconds())
		}
	}
	t.Logf("\n| active server | times | another one is active after | two are active for up to |\n|---|---|---|---|\n%s", &table)
}
