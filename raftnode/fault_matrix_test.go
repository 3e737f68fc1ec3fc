package raftnode

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/internal/store/wal"
	"github.com/sidelock/sidelock/test/support/faultmatrix"
	"github.com/sidelock/sidelock/test/support/simnet"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// faultMatrixSample names the cells that the default suite runs.
var faultMatrixSample = []string{"slow_disk/leader", "hung_disk/leader", "cut_both/leader"}

// One faulty node does not affect the clients of the other nodes (P17).
func TestFaultMatrix_FakeTime_OtherNodesKeepGrants(t *testing.T) {
	t.Parallel()
	all := slices.DeleteFunc(faultmatrix.Cells(), func(c faultmatrix.Cell) bool { return c.Fault == faultmatrix.SlowCPU })
	sampleOnly := testenv.NumCases(len(faultMatrixSample), len(all)) < len(all)
	for _, cell := range all {
		if sampleOnly && !slices.Contains(faultMatrixSample, cell.String()) {
			continue
		}
		t.Run(cell.String(), func(t *testing.T) {
			disks := faultyDisks{}
			runCluster(t, faultmatrix.Size, func(tc *testCluster) { tc.runFaultCell(cell, disks) },
				withThreeVoters(faultmatrix.NonVoters), disks.install,
				func(tc *testCluster) { tc.timing, tc.servesAPI = LANTiming, true })
		})
	}
}

func (tc *testCluster) runFaultCell(cell faultmatrix.Cell, disks faultyDisks) {
	tc.awaitRoles(time.Minute, faultmatrix.Voters, faultmatrix.NonVoters, faultmatrix.Proxies)
	faulty := map[faultmatrix.Role]*testHost{
		faultmatrix.Leader:   tc.leader(),
		faultmatrix.Follower: tc.hostWithRole(Voter),
		faultmatrix.NonVoter: tc.hostWithRole(NonVoter),
		faultmatrix.Proxy:    tc.hostWithRole(Proxy),
	}[cell.Role]
	disk := disks[faulty.name]
	defer close(disk.repaired)
	var healthy []faultmatrix.Sidecar
	for _, h := range tc.hosts {
		if h != faulty {
			s := h.newMatrixSidecar()
			defer s.Library.Close()
			healthy = append(healthy, s)
		}
	}
	delay := cell.Run(tc.t, faulty.name, healthy, func() { faulty.injectFault(cell.Fault, disk) })
	tc.t.Logf("the slowest acquire took %v", delay)
	if delay > cell.MaxDelay {
		cell.Errorf(tc.t, "an acquire took %v, want at most %v", delay, cell.MaxDelay)
	}
}

func (h *testHost) newMatrixSidecar() faultmatrix.Sidecar {
	const url = "http://localhost" + APIPort
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return h.cluster.net.Host(simnet.Loopback).Dial(ctx, h.name+APIPort)
	}}
	library, err := client.New(url, client.WithTransport(DirectTransport{transport}))
	if err != nil {
		h.cluster.t.Fatal(err)
	}
	ExternalHooks.SetClock(library, h.clock.SinceBoot)
	return faultmatrix.Sidecar{Name: h.name, URL: url, HTTP: &http.Client{Transport: transport}, Library: library}
}

func (h *testHost) injectFault(fault faultmatrix.Fault, disk *faultyDisk) {
	tc := h.cluster
	switch fault {
	case faultmatrix.Kill:
		h.kill()
	case faultmatrix.Pause:
		tc.net.Pause(h.name, faultmatrix.Duration)
	case faultmatrix.SlowDisk, faultmatrix.HungDisk, faultmatrix.FullDisk, faultmatrix.FailingDisk:
		disk.fault.Store(fault)
	case faultmatrix.CutBoth:
		tc.isolate(h)
	case faultmatrix.CutInbound:
		for _, other := range tc.otherHostNames(h) {
			tc.net.Cut(other, h.name)
		}
	case faultmatrix.CutOutbound:
		for _, other := range tc.otherHostNames(h) {
			tc.net.Cut(h.name, other)
		}
	case faultmatrix.PacketLoss:
		rng := testenv.Rand(tc.t)
		for _, other := range tc.otherHostNames(h) {
			tc.net.SetLoss(h.name, other, faultmatrix.LossRate, rng.Uint64())
			tc.net.SetLoss(other, h.name, faultmatrix.LossRate, rng.Uint64())
		}
	default:
		tc.t.Fatalf("cannot simulate %s", fault)
	}
}

// faultyDisks holds the disk of each host, by name.
type faultyDisks map[string]*faultyDisk

// install is an option for runCluster. It must follow any option that sets configure.
func (disks faultyDisks) install(tc *testCluster) {
	var name string // of the host that is starting
	configure := tc.configure
	tc.configure = func(c *Config) {
		configure(c)
		name = c.Name
	}
	tc.configureDeps = func(d *Deps) {
		host, disk, failTest := name, &faultyDisk{repaired: make(chan struct{})}, d.Fatal
		disks[host] = disk
		d.tuneStore = func(o *store.Options) {
			o.WrapLogDir = func(inner wal.Dir) wal.Dir { return faultyDir{inner, disk} }
			o.BeforeSync = func(bool) { disk.delaySync() }
		}
		d.Fatal = func(err error) {
			if disk.fault.Load() == nil {
				failTest(err)
			}
			tc.net.Kill(host) // the process exits
		}
	}
}

// faultyDisk injects a disk fault into a node's Raft log. Delays also apply to its term and vote.
type faultyDisk struct {
	fault    atomic.Value  // a faultmatrix.Fault, or nil
	repaired chan struct{} // closing it ends all delays
}

func (d *faultyDisk) delaySync() {
	switch d.fault.Load() {
	case faultmatrix.HungDisk:
		<-d.repaired
	case faultmatrix.SlowDisk:
		select {
		case <-time.After(faultmatrix.SlowSyncLatency):
		case <-d.repaired:
		}
	}
}

type faultyDir struct {
	wal.Dir
	disk *faultyDisk
}

func (d faultyDir) Open(name string) (wal.File, error)   { return d.wrap(d.Dir.Open(name)) }
func (d faultyDir) Create(name string) (wal.File, error) { return d.wrap(d.Dir.Create(name)) }

func (d faultyDir) wrap(f wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return faultyFile{f, d.disk}, nil
}

type faultyFile struct {
	wal.File
	disk *faultyDisk
}

func (f faultyFile) WriteAt(b []byte, offset int64) (int, error) {
	switch f.disk.fault.Load() {
	case faultmatrix.HungDisk:
		<-f.disk.repaired
	case faultmatrix.FullDisk:
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, offset)
}

func (f faultyFile) Sync() error {
	if f.disk.fault.Load() == faultmatrix.FailingDisk {
		return syscall.EIO
	}
	return f.File.Sync()
}
