package patroni

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

var (
	faultCount   = flag.Int("faults", 2, "how many faults to inject; 2 are a switchover and a killed primary")
	withEtcd     = flag.Bool("etcd", false, "inject the same faults into as many clusters with etcd, at the same time")
	clusterCount = flag.Int("clusters", 1, "how many clusters share the faults, at the same time")
)

const (
	ttl        = 30 * time.Second // from deploy/patroni/patroni.yml
	loopWait   = 10 * time.Second // from the same file
	longOutage = ttl + loopWait
)

// fault is a failure that is injected into the primary's machine.
type fault struct {
	name       string
	signal     syscall.Signal // 0 means a switchover
	parts      []component    // targets of the signal; restarted if killed
	lasts      time.Duration  // 0 means until another primary is promoted
	everywhere bool           // affects all machines
	wipes      bool           // the store's members lose their disks
}

// primaryFaults cause another machine to become the primary.
var primaryFaults = []fault{
	{name: "switchover"},
	{name: "Patroni and PostgreSQL killed", signal: syscall.SIGKILL, parts: []component{database}},
	{name: "Patroni and PostgreSQL paused", signal: syscall.SIGSTOP, parts: []component{database}, lasts: longOutage},
	{name: "machine killed", signal: syscall.SIGKILL, parts: []component{database, member}},
	{name: "machine paused", signal: syscall.SIGSTOP, parts: []component{database, member}, lasts: longOutage},
}

// storeFaults affect only the store, except for the last one, which also kills the databases.
var storeFaults = []fault{
	{name: "member of the store killed", signal: syscall.SIGKILL, parts: []component{member}, lasts: time.Second},
	{name: "member away for 40 s", signal: syscall.SIGKILL, parts: []component{member}, lasts: longOutage},
	{name: "all members away for 40 s", signal: syscall.SIGKILL, parts: []component{member}, lasts: longOutage, everywhere: true},
	{name: "all members lose their disks", signal: syscall.SIGKILL, parts: []component{member}, lasts: time.Second,
		everywhere: true, wipes: true},
	{name: "all machines killed", signal: syscall.SIGKILL, parts: []component{database, member}, lasts: time.Second,
		everywhere: true},
}

// injectFaults cycles through faults and injects as many as the -faults flag specifies.
func injectFaults(t *testing.T, faults []fault) {
	testenv.Require(t, "patroni")
	stores := []store{sidelockStore}
	if *withEtcd {
		stores = append(stores, newEtcdStore(t))
	}
	for _, s := range stores {
		summary := &results{store: s.name, faults: faults}
		t.Cleanup(func() { t.Log(summary) })
		for first := range min(*clusterCount, *faultCount) {
			t.Run(fmt.Sprint(s.name, "-", first+1), func(t *testing.T) {
				t.Parallel()
				c := startCluster(t, s)
				for i := first; i < *faultCount; i += *clusterCount {
					if s.refusesEmpty && faults[i%len(faults)].wipes {
						continue
					}
					o := c.strike(faults[i%len(faults)], i)
					t.Log(o)
					summary.add(o)
				}
				summary.addUsage(c)
			})
		}
	}
}

// strike injects a fault, waits until the cluster is healthy again, and checks for lost rows.
func (c *cluster) strike(f fault, round int) faultOutcome {
	c.Helper()
	c.awaitHealthy()
	time.Sleep(time.Duration(round) * 3700 * time.Millisecond % loopWait) // vary the phase within Patroni's loop
	old, standby := c.awaitHealthy()
	start := time.Now()
	targets := []*machine{old}
	if f.everywhere {
		targets = c.machines
	}
	if f.signal == 0 {
		c.switchover(old, standby)
		targets = nil
	}
	for _, m := range targets {
		m.signal(f.signal, f.parts...)
	}
	injectedAt := time.Now()
	o := faultOutcome{fault: f.name}
	if len(targets) == 1 && slices.Contains(f.parts, database) {
		o.promoted = c.awaitPromotion(injectedAt).Sub(old.renewed(injectedAt))
	}
	time.Sleep(time.Until(start.Add(f.lasts)))
	for _, m := range targets {
		if f.wipes {
			m.wipe()
		}
		if f.signal == syscall.SIGKILL {
			m.start(f.parts...)
		} else {
			m.signal(syscall.SIGCONT, f.parts...)
		}
	}
	time.Sleep(loopWait) // give a stale primary time to do harm
	primary, _ := c.awaitHealthy()
	if len(targets) == 1 && o.promoted == 0 && primary != old { // the loss of a member alone caused a failover
		o.promoted = c.awaitPromotion(injectedAt).Sub(old.renewed(injectedAt))
	}
	o.gap = c.rows.gap(start)
	lost, err := c.rows.lost(context.Background(), primary)
	if err != nil {
		c.Error(err)
	}
	known := c.store.revokesEarly && f.signal == syscall.SIGSTOP && slices.Contains(f.parts, member)
	if o.lost = len(lost); o.lost > 0 && !known {
		c.Errorf("%s of %s: %d acknowledged rows are lost, from %d to %d", f.name, old.name, o.lost, lost[0], lost[o.lost-1])
	}
	return o
}
