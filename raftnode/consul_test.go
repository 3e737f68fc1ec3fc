// These tests check that the locks of Consul clients stay exclusive under faults.

package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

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

const (
	consulTTL            = 10 * time.Second
	consulMonitorBackoff = 2 * time.Second // DefaultMonitorRetryTime
	consulLockBackoff    = 5 * time.Second // DefaultLockRetryTime
)

// consulClient locks the same way as Consul's Go client (Lock and monitorLock in api/lock.go): it tracks no deadline
// and relies on one blocking query. The compat module tests the real client, whereas this one runs in fake time.
type consulClient struct {
	cluster     *testCluster
	tracker     *consulHolderTracker
	name        string
	retries     int       // retries of the blocking query after an error
	lockDelay   string    // empty means the default
	sidecar     *testHost // the client's local sidecar
	renewVia    *testHost // the node that receives its renewals
	rng         *rand.Rand
	httpClients map[*testHost]*http.Client
}

// consulHolderTracker checks that at most one client believes that it holds the lock.
type consulHolderTracker struct {
	cluster *testCluster
	mu      sync.Mutex
	holder  *consulClient // nil if there is none
	grants  int
	losses  int
	token   uint64
}

func (tr *consulHolderTracker) recordGrant(c *consulClient) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.holder != nil {
		tr.cluster.t.Errorf("%s believes that it holds the lock, and so does %s", c.name, tr.holder.name)
	}
	tr.holder = c
	tr.grants++
}

func (tr *consulHolderTracker) grantCount() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.grants
}

// checkToken checks the fencing token that the holder reads.
func (tr *consulHolderTracker) checkToken(token uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if token < tr.token {
		tr.cluster.t.Errorf("the fencing token %d is less than %d", token, tr.token)
	}
	tr.token = token
}

func (tr *consulHolderTracker) recordRelease(lost bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.holder = nil
	if lost {
		tr.losses++
	}
}

// holderSidecar returns the holder's local sidecar, or nil if the lock is not held.
func (tr *consulHolderTracker) holderSidecar() *testHost {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.holder == nil {
		return nil
	}
	return tr.holder.sidecar
}

func newConsulClient(tc *testCluster, b *consulHolderTracker, i int, seed uint64) *consulClient {
	c := &consulClient{cluster: tc, tracker: b, name: fmt.Sprintf("c%d", i),
		sidecar: tc.hosts[i%len(tc.hosts)], renewVia: tc.hosts[i*2%len(tc.hosts)],
		rng: rand.New(rand.NewPCG(seed, uint64(i))), httpClients: map[*testHost]*http.Client{}}
	if i%2 == 0 {
		c.retries = 5 // like Vault
	} else {
		c.lockDelay = "0s"
	}
	for _, h := range tc.hosts {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return tc.net.Host("127.0.0.1").Dial(ctx, h.name+APIPort)
		}
		c.httpClients[h] = &http.Client{Transport: &http.Transport{DialContext: dial}}
	}
	return c
}

// request sends an HTTP request and returns the status, index and body.
func (c *consulClient) request(ctx context.Context, to *testHost, method, path, body string) (int, string, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://localhost"+APIPort+path, strings.NewReader(body))
	if err != nil {
		return 0, "", nil, err
	}
	resp, err := c.httpClients[to].Do(r)
	if err != nil {
		return 0, "", nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header.Get("X-Consul-Index"), text, err
}

type consulEntry struct {
	Session   string
	LockIndex uint64
}

// get returns the key's entry, or the zero value if there is none.
func (c *consulClient) get(ctx context.Context, query string) (e consulEntry, index string, status int, err error) {
	status, index, text, err := c.request(ctx, c.sidecar, "GET", "/v1/kv/app/lock?consistent=&"+query, "")
	if err != nil || status != http.StatusOK {
		return e, index, status, err
	}
	var list []consulEntry
	if err := json.Unmarshal(text, &list); err != nil {
		return e, index, status, err
	}
	return list[0], index, status, nil
}

// run repeatedly locks, works and unlocks until ctx is done.
func (c *consulClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		process, kill := context.WithCancel(ctx)
		c.runSession(process, kill)
		kill()
		time.Sleep(time.Duration(c.rng.IntN(2000)) * time.Millisecond)
	}
}

// createSession returns the ID of a new session, or "" on error.
func (c *consulClient) createSession(ctx context.Context) string {
	body := fmt.Sprintf(`{"TTL": %q}`, consulTTL)
	if c.lockDelay != "" {
		body = fmt.Sprintf(`{"TTL": %q, "LockDelay": %q}`, consulTTL, c.lockDelay)
	}
	status, _, text, err := c.request(ctx, c.sidecar, "PUT", "/v1/session/create", body)
	var session struct{ ID string }
	if err != nil || status != http.StatusOK || json.Unmarshal(text, &session) != nil {
		return ""
	}
	return session.ID
}

// runSession creates a session and holds the lock once. It finishes either gracefully or by killing the process.
func (c *consulClient) runSession(ctx context.Context, kill func()) {
	session := c.createSession(ctx)
	if session == "" {
		return
	}
	renewing, stop := context.WithCancel(ctx)
	defer stop()
	go c.renew(renewing, session)
	if !c.lock(ctx, session) {
		return
	}
	c.tracker.recordGrant(c)
	lost := make(chan struct{})
	go func() { defer close(lost); c.monitor(ctx, session) }()
	select {
	case <-lost:
		c.tracker.recordRelease(ctx.Err() == nil)
	case <-time.After(time.Duration(c.rng.IntN(40)) * time.Second):
		c.tracker.recordRelease(false)
		if c.rng.IntN(3) == 0 {
			kill()
		}
	}
	// Injected faults can make these requests fail.
	_, _, _, _ = c.request(ctx, c.sidecar, "PUT", "/v1/kv/app/lock?release="+session, "")
	_, _, _, _ = c.request(ctx, c.sidecar, "PUT", "/v1/session/destroy/"+session, "")
}

// renew renews a session until it is invalidated. It also sends delayed duplicates of the renewals.
func (c *consulClient) renew(ctx context.Context, session string) {
	path, last := "/v1/session/renew/"+session, time.Now()
	for wait := consulTTL / 2; time.Since(last) <= consulTTL; {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		status, _, _, err := c.request(ctx, c.renewVia, "PUT", path, "")
		switch {
		case err != nil || status == http.StatusInternalServerError:
			wait = time.Second
			continue
		case status != http.StatusOK:
			return
		}
		wait, last = consulTTL/2, time.Now()
		time.AfterFunc(time.Duration(time.Now().UnixMilli()%20)*time.Second, func() {
			_, _, _, _ = c.request(timeoutCtx(5*time.Second), c.sidecar, "PUT", path, "")
		})
	}
}

// lock returns true when the session holds the lock, and false after an error.
func (c *consulClient) lock(ctx context.Context, session string) bool {
	for query := "wait=15000ms"; ; {
		e, index, status, err := c.get(ctx, query)
		switch {
		case err != nil || status != http.StatusOK && status != http.StatusNotFound:
			return false
		case e.Session == session:
			return true
		case e.Session != "":
			query = "wait=15000ms&index=" + index
			continue
		}
		query = "wait=15000ms"
		status, _, text, err := c.request(ctx, c.sidecar, "PUT", "/v1/kv/app/lock?acquire="+session, "")
		if err != nil || status != http.StatusOK {
			return false
		}
		if string(text) == "true\n" {
			return true
		}
		if e, index, _, _ := c.get(ctx, ""); e.Session != "" {
			query += "&index=" + index
			continue
		}
		select {
		case <-time.After(consulLockBackoff):
		case <-ctx.Done():
			return false
		}
	}
}

// monitor returns when the lock is lost.
func (c *consulClient) monitor(ctx context.Context, session string) {
	query, retries := "", c.retries
	for {
		e, index, status, err := c.get(ctx, query)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil || status != http.StatusOK && status != http.StatusNotFound:
			if retries == 0 || status != 0 && status != http.StatusInternalServerError {
				return
			}
			retries--
			query = ""
			time.Sleep(consulMonitorBackoff)
			continue
		case e.Session != session:
			return
		}
		c.tracker.checkToken(e.LockIndex)
		query, retries = "index="+index, c.retries
	}
}

// revokeLock takes the lock from its holder, whose sidecar may be partitioned, by deleting the key or destroying the
// session. It skips sessions without a lock-delay, because their lock would be free before the holder is notified.
func (c *consulClient) revokeLock(ctx context.Context, cutOff *testHost, destroy bool) {
	c.sidecar = c.cluster.hosts[0]
	if c.sidecar == cutOff {
		c.sidecar = c.cluster.hosts[1]
	}
	e, _, _, _ := c.get(ctx, "")
	_, _, text, _ := c.request(ctx, c.sidecar, "GET", "/v1/session/info/"+e.Session, "")
	var list []struct{ LockDelay time.Duration }
	if json.Unmarshal(text, &list) != nil || len(list) == 0 || list[0].LockDelay == 0 {
		return // the lock is not held, or the sidecar does not respond
	}
	method, path := "DELETE", "/v1/kv/app/lock"
	if destroy {
		method, path = "PUT", "/v1/session/destroy/"+e.Session
	}
	_, _, _, _ = c.request(ctx, c.sidecar, method, path, "")
}
