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
	count    = flag.Int("faults", 2, "how many faults to inject; 2 are a switchover and a killed primary")
	withEtcd = flag.Bool("etcd", false, "inject the same faults into as many clusters with etcd, at the same time")
	clusters = flag.Int("clusters", 1, "how many clusters share the faults, at the same time")
)

const (
	ttl      = 30 * time.Second // of deploy/patroni/patroni.yml
	loopWait = 10 * time.Second // the same
	long     = ttl + loopWait
)

// fault is what happens to the machine of the primary.
type fault struct {
	name       string
	signal     syscall.Signal // 0 is a switchover
	parts      []part         // that get the signal; killed ones start again
	lasts      time.Duration  // 0: until another primary is promoted
	everywhere bool           // on all machines
	wipes      bool           // the members lose their disks
}

// ofPrimary make another machine the primary.
var ofPrimary = []fault{
	{name: "switchover"},
	{name: "Patroni and PostgreSQL killed", signal: syscall.SIGKILL, parts: []part{database}},
	{name: "Patroni and PostgreSQL paused", signal: syscall.SIGSTOP, parts: []part{database}, lasts: long},
	{name: "machine killed", signal: syscall.SIGKILL, parts: []part{database, member}},
	{name: "machine paused", signal: syscall.SIGSTOP, parts: []part{database, member}, lasts: long},
}

// ofStore leave the databases alone, except the last one.
var ofStore = []fault{
	{name: "member of the store killed", signal: syscall.SIGKILL, parts: []part{member}, lasts: time.Second},
	{name: "member away for 40 s", signal: syscall.SIGKILL, parts: []part{member}, lasts: long},
	{name: "all members away for 40 s", signal: syscall.SIGKILL, parts: []part{member}, lasts: long, everywhere: true},
	{name: "all members lose their disks", signal: syscall.SIGKILL, parts: []part{member}, lasts: time.Second,
		everywhere: true, wipes: true},
	{name: "all machines killed", signal: syscall.SIGKILL, parts: []part{database, member}, lasts: time.Second,
		everywhere: true},
}

// inject injects -faults faults of a list, one after the other.
func inject(t *testing.T, faults []fault) {
	testenv.Require(t, "patroni")
	stores := []store{sidelock}
	if *withEtcd {
		stores = append(stores, etcd(t))
	}
	for _, s := range stores {
		all := &results{store: s.name, faults: faults}
		t.Cleanup(func() { t.Log(all) })
		for first := range min(*clusters, *count) {
			t.Run(fmt.Sprint(s.name, "-", first+1), func(t *testing.T) {
				t.Parallel()
				c := startCluster(t, s)
				for i := first; i < *count; i += *clusters {
					if s.refusesEmpty && faults[i%len(faults)].wipes {
						continue
					}
					o := c.strike(faults[i%len(faults)], i)
					t.Log(o)
					all.add(o)
				}
				all.addUsage(c)
			})
		}
	}
}

// strike injects a fault and waits until all is well again.
func (c *cluster) strike(f fault, round int) outcome {
	c.Helper()
	c.awaitHealthy()
	time.Sleep(time.Duration(round) * 3700 * time.Millisecond % loopWait) // each time elsewhere in Patroni's loop
	old, standby := c.awaitHealthy()
	began := time.Now()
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
	struck := time.Now()
	o := outcome{fault: f.name}
	if len(targets) == 1 && slices.Contains(f.parts, database) {
		o.promoted = c.awaitPromotion(struck).Sub(old.renewed(struck))
	}
	time.Sleep(time.Until(began.Add(f.lasts)))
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
	time.Sleep(loopWait) // an old primary may do harm now
	primary, _ := c.awaitHealthy()
	o.gap = c.rows.gap(began)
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
