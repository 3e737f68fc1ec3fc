package raftnode

import (
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// slowDisk makes each sync take a millisecond. In fake time, all requests that can wait for it do
// so.
type slowDisk struct{ noRecorder }

func (slowDisk) Fsync(float64) { time.Sleep(time.Millisecond) }

// TestRenewals_ManyAtOnce_ShareLogEntries: what a renewal costs the disks falls with the load.
func TestRenewals_ManyAtOnce_ShareLogEntries(t *testing.T) {
	const renewals, most = 1000, 20 // log entries
	inFakeTime(t, 3, func(w *world) {
		l := w.leader()
		w.mustHold(l, lockCommand("l", "holder", w.timing.MinTTL*60, 1))
		before := l.up().Index()
		var all sync.WaitGroup
		for i := range renewals {
			through := w.hosts[i%len(w.hosts)].up()
			all.Go(func() {
				c := lease.Command{Op: lease.OpRenew, Space: lease.Locks, Name: "l", Lease: leaseOf("holder")}
				if out, err := through.Do(within(w.timing.MinTTL), c); err != nil || out.Code != lease.OK {
					t.Errorf("%s, %v", out.Code, err)
				}
			})
		}
		all.Wait()
		if n := l.up().Index() - before; n > most {
			t.Errorf("%d renewals took %d log entries, at most %d are expected", renewals, n, most)
		}
	}, func(w *world) { w.deps = func(d *Deps) { d.Recorder = slowDisk{} } })
}
