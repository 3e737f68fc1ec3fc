package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func withHTTPAPI(tc *testCluster) { tc.servesAPI = true }

// TestConsulLock_RandomFaults_HasOneHolder runs Consul-style lock clients while nodes are partitioned, killed and
// restarted, clocks run at different rates, and machines are suspended.
func TestConsulLock_RandomFaults_HasOneHolder(t *testing.T) {
	runs, length := testenv.NumCases(1, 2), 4*time.Minute
	if *long {
		runs, length = 12, 20*time.Minute
	}
	for _, seed := range testenv.Seeds(t, runs) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) { runConsulClients(tc, seed, length) }, withHTTPAPI)
		})
	}
}

// runConsulClients injects faults for the given time, or for longer until the lock has been granted a few times.
func runConsulClients(tc *testCluster, seed uint64, length time.Duration) {
	const minGrants = 4
	for i, h := range tc.hosts {
		h.clock.setRate(1 + 0.001*float64(i-1))
	}
	b := &consulHolderTracker{cluster: tc}
	ctx, cancel := context.WithTimeout(context.Background(), maxRounds*length)
	defer cancel()
	var clients sync.WaitGroup
	clients.Go(func() {
		time.Sleep(length)
		for ctx.Err() == nil && b.grantCount() < minGrants {
			time.Sleep(time.Second)
		}
		cancel()
	})
	for i := range 5 {
		c := newConsulClient(tc, b, i, seed)
		clients.Go(func() { c.run(ctx) })
	}
	operator := newConsulClient(tc, nil, 1, seed)
	rng := rand.New(rand.NewPCG(seed, 1000))
	for ctx.Err() == nil {
		tc.sleep(time.Duration(rng.IntN(15)) * time.Second)
		h, lasts := tc.hosts[rng.IntN(len(tc.hosts))], time.Duration(rng.IntN(40))*time.Second
		if holders := b.holderSidecar(); holders != nil && rng.IntN(3) > 0 {
			h = holders
		}
		switch rng.IntN(5) {
		case 0:
			tc.isolate(h)
			operator.revokeLock(ctx, h, rng.IntN(2) == 0)
			tc.sleep(lasts)
			tc.net.HealAll()
		case 1:
			h.kill()
			tc.sleep(lasts)
			h.start()
		case 2:
			for _, each := range tc.hosts { // no node has a quorum
				tc.isolate(each)
			}
			tc.sleep(lasts)
			tc.net.HealAll()
		case 3:
			h.clock.suspend(lasts)
		case 4: // responses are delayed, then stop
			delayLinks(tc, h, time.Duration(rng.IntN(1400))*time.Millisecond)
			tc.sleep(lasts)
			tc.isolate(h)
			tc.sleep(lasts)
			delayLinks(tc, h, 0)
			tc.net.HealAll()
		}
	}
	clients.Wait()
	tc.t.Logf("%d grants, %d of them lost", b.grants, b.losses)
	if b.grants < minGrants {
		tc.t.Errorf("%d grants are too few to show anything", b.grants)
	}
}

// delayLinks adds latency to all links of a host.
func delayLinks(tc *testCluster, h *testHost, by time.Duration) {
	for _, other := range tc.hosts {
		if other != h {
			tc.net.Delay(h.name, other.name, by)
			tc.net.Delay(other.name, h.name, by)
		}
	}
}

// startConsulHolder acquires the lock with a Consul client on the first host. The lost channel is closed when the
// client detects that it has lost the lock. The client renews its session until stop is called.
func startConsulHolder(tc *testCluster) (lost <-chan struct{}, stop func()) {
	tc.t.Helper()
	c := newConsulClient(tc, &consulHolderTracker{cluster: tc}, 0, 0)
	ctx, cancel := context.WithCancel(context.Background())
	session := c.createSession(ctx)
	renewing, stop := context.WithCancel(ctx)
	go c.renew(renewing, session)
	if !c.lock(ctx, session) {
		tc.t.Fatal("the lock was not granted")
	}
	done := make(chan struct{})
	go func() { defer close(done); defer cancel(); c.monitor(ctx, session) }()
	tc.sleep(time.Minute)
	select {
	case <-done:
		tc.t.Fatal("lost, though nothing happened")
	default:
	}
	return done, stop
}

func TestConsulHolder_NoQuorum_DetectsLossInTime(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		lost, stop := startConsulHolder(tc)
		defer stop()
		start := time.Now()
		for _, h := range tc.hosts {
			tc.isolate(h)
		}
		<-lost
		if after := time.Since(start); after < consulTTL/2-time.Second || after > consulTTL+time.Second {
			t.Errorf("the holder detected the loss after %v, with a TTL of %v", after, consulTTL)
		}
	}, withHTTPAPI)
}

func TestConsulHolder_MachineSuspended_DetectsLossImmediately(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		lost, stop := startConsulHolder(tc)
		defer stop()
		tc.isolate(tc.hosts[0]) // the network comes back later than the machine
		tc.hosts[0].clock.suspend(time.Hour)
		start := time.Now()
		<-lost
		if after := time.Since(start); after > time.Second {
			t.Errorf("the holder detected the loss %v after its machine resumed, want within 1s", after)
		}
	}, withHTTPAPI)
}

// awaitNextConsulHolder blocks until another client, on the second host, is granted the lock.
func awaitNextConsulHolder(tc *testCluster) {
	tc.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	next := newConsulClient(tc, nil, 1, 0)
	session := next.createSession(ctx)
	go next.renew(ctx, session)
	if !next.lock(ctx, session) {
		tc.t.Fatal("the next client was not granted the lock")
	}
}

func TestConsulHolder_StopsRenewing_NextWaitsForLockDelay(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		lost, stop := startConsulHolder(tc)
		stop() // the session lives for one more TTL
		<-lost
		start := time.Now()
		awaitNextConsulHolder(tc)
		if after := time.Since(start); after < 14*time.Second || after > 21*time.Second {
			t.Errorf("granted %v after the loss, with a lock-delay of 15s", after)
		}
	}, withHTTPAPI)
}

func TestConsulHolder_SidecarKilled_StopsRetryingBeforeNextGrant(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		lost, stop := startConsulHolder(tc)
		defer stop()
		tc.hosts[0].kill()
		awaitNextConsulHolder(tc)
		select {
		case <-lost:
		default:
			t.Error("the next client was granted the lock while the holder still asked its sidecar")
			<-lost
		}
	}, withHTTPAPI)
}

func TestConsulHolder_RestartWithoutQuorum_DetectsLossInTime(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		lost, stop := startConsulHolder(tc)
		defer stop()
		start := time.Now()
		tc.hosts[0].kill()
		tc.isolate(tc.hosts[0])
		tc.hosts[0].start()
		<-lost
		if after := time.Since(start); after > 14*time.Second {
			t.Errorf("the holder detected the loss after %v, with a lock-delay of 15s", after)
		}
	}, withHTTPAPI)
}
