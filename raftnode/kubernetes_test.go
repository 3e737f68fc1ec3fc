package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// podDNS simulates the DNS name of a deployment with a file that lists the current pods.
type podDNS struct {
	mu    sync.Mutex
	path  string
	names map[string]bool
}

// newPodDNS returns a podDNS that lists the pods n1 to n<size>.
func newPodDNS(t *testing.T, size int) *podDNS {
	dns := &podDNS{path: filepath.Join(t.TempDir(), "pods"), names: map[string]bool{}}
	for i := 1; i <= size; i++ {
		dns.set(fmt.Sprint("n", i), true)
	}
	return dns
}

func (p *podDNS) set(name string, present bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if present {
		p.names[name] = true
	} else {
		delete(p.names, name)
	}
	var b strings.Builder
	for n := range p.names {
		fmt.Fprintf(&b, "%s:5626\n", n)
	}
	tmp := p.path + ".new"
	_ = os.WriteFile(tmp, []byte(b.String()), 0o600)
	_ = os.Rename(tmp, p.path)
}

// configure applies the settings of deploy/kubernetes/deployment.
func (p *podDNS) configure(c *Config) {
	c.BootstrapExpect, c.MaxVoters, c.NonVoters, c.Ephemeral = 3, 3, 2, true
	c.JoinAddrs = []string{"file:" + p.path}
	c.ProxyOnly = c.Name == "job" // a pod that only uses the deployment's cluster
}

// withoutLogCheck excludes a host from the applied-log check, because it may belong to another cluster.
func withoutLogCheck(d *Deps) { d.testHooks = replica.TestHooks{} }

// startPod starts a new pod.
func (tc *testCluster) startPod(dns *podDNS, name string) *testHost {
	h := &testHost{cluster: tc, name: name, clock: newSkewedClock(1), dir: filepath.Join(tc.root, name), configure: dns.configure,
		configureDeps: withoutLogCheck}
	tc.mu.Lock()
	tc.hosts = append(tc.hosts, h)
	tc.mu.Unlock()
	dns.set(name, true)
	h.start()
	return h
}

// terminatePod does what SIGTERM does to an idle pod: it leaves the cluster (for up to 15s), finishes in-flight
// requests, and closes the node.
func (tc *testCluster) terminatePod(dns *podDNS, h *testHost, requests time.Duration) {
	if err := h.runningNode().Leave(timeoutCtx(15 * time.Second)); err != nil {
		tc.t.Logf("%s: %v", h.name, err)
	}
	time.Sleep(requests)
	h.stop()
	dns.set(h.name, false)
}

// reportStatuses reports the status of each running host as a test error.
func (tc *testCluster) reportStatuses(hosts []*testHost) {
	for _, h := range hosts {
		if n := h.runningNode(); n != nil {
			st := n.Status()
			tc.t.Errorf("%s: cluster %.8s role %q ready %v, voters %d of which healthy %d; because %q", h.name,
				st.ClusterID, st.MembershipRole, st.Ready, st.Voters, st.HealthyVoters, st.NotReadyReason)
		}
	}
}

// waitForLeader reports whether a Raft leader appears within the limit.
func (tc *testCluster) waitForLeader(limit time.Duration) bool {
	for begin := time.Now(); time.Since(begin) < limit; tc.sleep(100 * time.Millisecond) {
		if tc.leader() != nil {
			return true
		}
	}
	return false
}

// cloneCluster copies the disks of running hosts and returns a test cluster of stopped hosts that use the copies.
func (tc *testCluster) cloneCluster(dns *podDNS, of []*testHost) *testCluster {
	other := tc.newEmptyCluster()
	for i, h := range of {
		dir := tc.copyDisk(h, fmt.Sprint("clone", i))
		name := h.runningNode().cfg.Name
		other.hosts = append(other.hosts, &testHost{cluster: other, name: fmt.Sprint("c", i), clock: newSkewedClock(1),
			dir: dir, configureDeps: withoutLogCheck, fatalErrs: make(chan error, 4), configure: func(c *Config) {
				c.Name, c.BootstrapExpect, c.MaxVoters, c.NonVoters, c.JoinAddrs = name, 3, 3, 0, []string{"file:" + dns.path}
			}})
	}
	return other
}

// stopFailedHosts stops the hosts whose node has reported a fatal error, and returns their number.
func (tc *testCluster) stopFailedHosts() (n int) {
	for _, h := range tc.hosts {
		select {
		case err := <-h.fatalErrs:
			tc.t.Logf("%s (%s) exited: %.230v", h.name, h.runningNode().cfg.Name, err)
			n++
			h.stop()
		default:
		}
	}
	return n
}

// All nodes stop and restart, each at the address that another one had.
func TestMembership_AddressesSwapped_ClusterRecovers(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		tc.mustAcquire(tc.leader(), lockCommand("nightly", "first", time.Hour, 1))
		tc.sleep(5 * time.Second)
		dirs, names := []string{}, []string{}
		for _, h := range tc.hosts {
			h.crash()
			dirs, names = append(dirs, h.dir), append(names, h.name)
		}
		for i, h := range tc.hosts {
			k := (i + 1) % 3
			h.dir = dirs[k]
			h.configure = func(c *Config) { c.Name = names[k]; c.BootstrapExpect, c.MaxVoters = 3, 3 }
		}
		for _, h := range tc.hosts {
			h.start()
		}
		tc.wantLeader(time.Minute, tc.hosts)
		if n := tc.holderCount(tc.hosts[0], "nightly"); n != 1 {
			t.Errorf("%d hold the lock", n)
		}
	}, withThreeVoters(0), func(tc *testCluster) { tc.timing = LANTiming })
}
