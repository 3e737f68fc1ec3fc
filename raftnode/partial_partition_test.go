package raftnode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// rerouteTimeout is how long requests may take after a link to the Raft leader fails.
const rerouteTimeout = 6 * time.Second

// partitionFromLeader cuts the link between a node and the Raft leader, like a firewall that drops packets.
func (tc *testCluster) partitionFromLeader(h *testHost) (leader *testHost) {
	leader = tc.leader()
	tc.net.Partition(h.name, leader.name)
	return leader
}

// The cases include a firewall that refuses connections to the Raft leader.
func TestPartialPartition_Asymmetric_KeepsServing(t *testing.T) {
	for what, fault := range map[string]func(tc *testCluster, victim, leader string){
		"to the leader":   func(tc *testCluster, victim, leader string) { tc.net.Cut(victim, leader) },
		"from the leader": func(tc *testCluster, victim, leader string) { tc.net.Cut(leader, victim) },
		"refused": func(tc *testCluster, victim, leader string) {
			tc.net.RejectDials(victim, leader)
			tc.net.ResetConns(victim, leader)
		},
	} {
		t.Run(what, func(t *testing.T) {
			relayed := relayCounter{requests: new(atomic.Int64)}
			runCluster(t, 3, func(tc *testCluster) {
				victim, leader, term := tc.follower(), tc.leader(), tc.highestTerm()
				fault(tc, victim.name, leader.name)
				cut := time.Now()
				for i := range 10 {
					who := fmt.Sprintf("h%d", i)
					out, err := victim.runningNode().Do(timeoutCtx(rerouteTimeout), lockCommand(who, who, time.Minute, 1))
					if err != nil || out.Code != lease.OK {
						t.Fatalf("%d, after %v: %+v %v", i, time.Since(cut), out, err)
					}
					tc.sleep(time.Second)
				}
				if tc.leader() != leader || tc.highestTerm() != term {
					t.Error("the partitioned sidecar caused an election")
				}
				if n := relayed.requests.Load(); what == "refused" && n > 0 { // the leader has opened a reverse connection
					t.Errorf("%d requests went through another member", n)
				}
			}, func(tc *testCluster) { tc.configureDeps = func(d *Deps) { d.Recorder = relayed } })
		})
	}
}

// relayCounter counts the requests that were relayed through another member.
type relayCounter struct {
	nopRecorder
	requests *atomic.Int64
}

func (r relayCounter) RecordRelayedRequest() { r.requests.Add(1) }

// This test reads events from a member that replication cannot reach.
func TestPartialPartition_EventStream_Continues(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		victim := tc.follower()
		r := &eventStreamReader{cluster: tc, from: victim}
		ctx, stop := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { defer close(done); r.run(ctx) }()
		tc.sleep(time.Second)
		tc.partitionFromLeader(victim)
		for _, owner := range []string{"first", "second"} {
			tc.sleep(rerouteTimeout)
			tc.mustAcquire(victim, lockCommand(owner, owner, time.Hour, 1))
			tc.eventually(25*time.Second, "the event of "+owner, func() bool { return r.sawGrant(owner) })
		}
		stop()
		<-done
		if r.states != 1 {
			t.Errorf("the stream started %d times, want 1", r.states)
		}
	}, func(tc *testCluster) { tc.servesAPI = true })
}

// The Raft leader's port stops accepting connections, and then all other nodes restart.
func TestPartialPartition_LeaderPortClosed_AllServe(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		proxy := tc.joinNode("proxy", func(c *Config) { c.ProxyOnly = true })
		leader, term := tc.leader(), tc.highestTerm()
		for _, name := range tc.otherHostNames(leader) {
			tc.net.RejectDials(name, leader.name)
		}
		names := func() bool {
			for _, h := range tc.hosts {
				if !strings.Contains(strings.Join(h.runningNode().Status().Health.Notes, "\n"), leader.name+" is not accepting new connections from ") {
					return false
				}
			}
			return true
		}
		tc.eventually(90*time.Second, "all name the closed port, though all connections are open", names)
		for _, h := range slices.Clone(tc.hosts) {
			if h == leader {
				continue
			}
			h.stop()
			h.start()
			begun := time.Now()
			tc.eventually(rerouteTimeout, h.name+" can grant", func() bool { return h.runningNode().hasCaughtUp() })
			tc.mustAcquire(h, lockCommand(h.name, h.name, time.Minute, 1))
			t.Logf("%s granted %v after its start", h.name, time.Since(begun))
		}
		if conn, err := proxy.runningNode().forwarder.LeaderConn(); err != nil || conn.RelayID == "" {
			t.Errorf("the proxy goes through no member: %v", err)
		}
		if tc.leader() != leader || tc.highestTerm() != term {
			t.Error("there was an election")
		}
		tc.eventually(20*time.Second, "all name the closed port", names)
		tc.net.HealAll()
		tc.eventually(20*time.Second, "no node reports an open port", func() bool { return !names() })
	})
}
