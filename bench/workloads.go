package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
	sidelock "github.com/sidelock/sidelock/client"
)

// client is one of the simulated clients that generate load.
type client struct {
	*conn
	number         int
	addr           string
	sharedClient   *sharedClient // shared by all clients of the same node
	heldLockNames  []string      // locks that the client holds
	leases         []string
	next           int
	electionPrefix string
}

// workload defines the requests that each client sends.
type workload struct {
	prepare func(*client, options, int) error    // runs before the measurement
	step    func(*client) (time.Duration, error) // runs one iteration and returns its latency
}

var workloads = map[string]*workload{
	"acquire":        {step: acquireRelease},
	"renew":          {prepare: acquireAssignedLocks, step: renew},
	"read":           {prepare: acquireAssignedLocks, step: read},
	"handover":       {step: func(c *client) (time.Duration, error) { return acquireContended(c, false) }},
	"renew-handover": {step: func(c *client) (time.Duration, error) { return acquireContended(c, true) }},
	"lock":           {prepare: prepareGoClient, step: tryLock},
	"lock-handover":  {prepare: prepareGoClient, step: lockContended},
	"leader":         {prepare: campaign, step: getOwnElection},
	"shared-leader":  {prepare: addCandidates, step: getSharedElection},
}

var errOverloaded = errors.New("429 Too Many Requests")

// sharedClient holds the Go client that all clients of one node share.
type sharedClient struct {
	once     sync.Once
	err      error
	goClient *sidelock.Client
}

// prepareGoClient creates one Go client per node, as an application would.
func prepareGoClient(c *client, _ options, _ int) error {
	c.sharedClient.once.Do(func() { c.sharedClient.goClient, c.sharedClient.err = sidelock.New("http://" + c.addr) })
	return c.sharedClient.err
}

// tryLock calls TryLock and Release on the Go client. The client renews the lock automatically, and the sidecar
// releases it if the program dies.
func tryLock(c *client) (time.Duration, error) {
	return lockAndRelease(c.sharedClient.goClient.TryLock, fmt.Sprintf("own-%d", c.number))
}

// lockContended is like acquireContended, but uses the Go client.
func lockContended(c *client) (time.Duration, error) {
	return lockAndRelease(c.sharedClient.goClient.Lock, "contended")
}

// campaign makes the client the leader of an election of its own. The name includes the number of clients, because the
// leaders of earlier runs remain.
func campaign(c *client, o options, clients int) error {
	c.electionPrefix = fmt.Sprintf("own-%d-", clients)
	name := c.electionPrefix + strconv.Itoa(c.number)
	if err := c.doExpectingStatus("campaign", http.MethodPost, "/v1/elections/"+name, "ttl=1h&value="+name, http.StatusCreated); err != nil {
		return err
	}
	return prepareGoClient(c, o, clients)
}

// getOwnElection asks the Go client who leads the caller's election, and checks the result.
func getOwnElection(c *client) (time.Duration, error) {
	name := c.electionPrefix + strconv.Itoa(c.number)
	start := time.Now()
	e, err := c.sharedClient.goClient.GetElection(context.Background(), name)
	if err == nil && e.Value != name {
		err = fmt.Errorf("election %s has the wrong leader: %+v", name, e)
	}
	return time.Since(start), err
}

// addCandidates makes the first client fill the election that all clients read.
func addCandidates(c *client, _ options, clients int) error {
	c.electionPrefix = fmt.Sprintf("shared-%d-", clients)
	if c.number != 0 {
		return nil
	}
	path := "/v1/elections/" + c.electionPrefix + electionName
	for i := range queriedCandidates {
		status, err := c.do(http.MethodPost, path, "ttl=1h&value="+candidateValue(i))
		if err != nil {
			return err
		}
		if status >= http.StatusMultipleChoices {
			return fmt.Errorf("campaign: %d %.200s", status, c.responseBody)
		}
	}
	var e api.Election
	err := getJSON(c.addr, path, &e)
	if standbys := max(e.StandbyCount, len(e.Standbys)); err == nil && standbys != queriedCandidates-1 {
		err = fmt.Errorf("the election has %d standbys, want %d", standbys, queriedCandidates-1)
	}
	return err
}

// getSharedElection asks who leads with a plain request, and checks the result.
func getSharedElection(c *client) (time.Duration, error) {
	start := time.Now()
	err := c.doExpectingStatus("read", http.MethodGet, "/v1/elections/"+c.electionPrefix+electionName, "", http.StatusOK)
	if err == nil && c.responseField("value") != candidateValue(0) {
		err = fmt.Errorf("the election has the wrong leader: %.200s", c.responseBody)
	}
	return time.Since(start), err
}

type lockFunc func(context.Context, string, sidelock.LockOptions) (*sidelock.Lock, error)

func lockAndRelease(acquire lockFunc, name string) (time.Duration, error) {
	start := time.Now()
	lock, err := acquire(context.Background(), name, sidelock.LockOptions{})
	if err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, lock.Release(context.Background())
}

func (c *client) doExpectingStatus(what, method, path, form string, want int) error {
	status, err := c.do(method, path, form)
	if err != nil {
		return err
	}
	if status == http.StatusTooManyRequests {
		return fmt.Errorf("%s: %w: %.200s", what, errOverloaded, c.responseBody)
	}
	if status != want {
		return fmt.Errorf("%s: %d %.200s", what, status, c.responseBody)
	}
	return nil
}

// acquireRelease acquires a lock with a new lease and releases it, which takes two commits. It returns the latency of
// the acquire.
func acquireRelease(c *client) (time.Duration, error) {
	path := fmt.Sprintf("/v1/locks/own-%d", c.number)
	start := time.Now()
	if err := c.doExpectingStatus("acquire", http.MethodPost, path, "ttl=30s", http.StatusCreated); err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, c.doExpectingStatus("release", http.MethodDelete, path, "lease="+c.responseField("lease"), http.StatusOK)
}

// acquireAssignedLocks acquires this client's share of the o.leases locks.
func acquireAssignedLocks(c *client, o options, clients int) error {
	for i := c.number; i < o.leases; i += clients {
		name := fmt.Sprintf("held-%d", i)
		if err := c.doExpectingStatus("acquire", http.MethodPost, "/v1/locks/"+name, "ttl=1h", http.StatusCreated); err != nil {
			return err
		}
		c.heldLockNames = append(c.heldLockNames, name)
		c.leases = append(c.leases, c.responseField("lease"))
	}
	return nil
}

func renew(c *client) (time.Duration, error) {
	i := c.next % len(c.heldLockNames)
	c.next++
	start := time.Now()
	err := c.doExpectingStatus("renew", http.MethodPut, "/v1/locks/"+c.heldLockNames[i], "lease="+c.leases[i], http.StatusOK)
	return time.Since(start), err
}

func read(c *client) (time.Duration, error) {
	i := c.next % len(c.heldLockNames)
	c.next++
	start := time.Now()
	err := c.doExpectingStatus("read", http.MethodGet, "/v1/locks/"+c.heldLockNames[i], "", http.StatusOK)
	return time.Since(start), err
}

// acquireContended waits for the lock that all clients contend for, and releases it immediately. The meaningful
// result is the throughput: every grant is a handoff, so the mean time between grants is the handoff latency.
//
// Unless alwaysRenew is set, the client renews the lock only if its first deadline is too close to start working.
func acquireContended(c *client, alwaysRenew bool) (time.Duration, error) {
	const path = "/v1/locks/contended"
	start := time.Now()
	var sent time.Time
	acquire := func() error {
		sent = time.Now()
		return c.doExpectingStatus("acquire", http.MethodPost, path, "ttl=30s&wait=60s", http.StatusCreated)
	}
	err := acquire()
	for errors.Is(err, errOverloaded) && time.Since(start) < time.Minute { // thousands of clients start at once
		time.Sleep(100 * time.Millisecond)
		err = acquire()
	}
	if err != nil {
		return 0, err
	}
	var grant api.LockGrant
	if err := json.Unmarshal(c.responseBody, &grant); err != nil {
		return 0, err
	}
	form := "lease=" + grant.Lease
	deadline := sent.Add(grant.At.Duration() + grant.ValidFor.Duration())
	if alwaysRenew || time.Until(deadline) < grant.TTL.Duration()/3 {
		if err := c.doExpectingStatus("renew", http.MethodPut, path, form, http.StatusOK); err != nil {
			return 0, err
		}
	}
	took := time.Since(start)
	return took, c.doExpectingStatus("release", http.MethodDelete, path, form, http.StatusOK)
}

// releaseAll releases the locks that the workload's prepare function acquired.
func releaseAll(c *client) error {
	for i, name := range c.heldLockNames {
		if err := c.doExpectingStatus("release", http.MethodDelete, "/v1/locks/"+name,
			"lease="+c.leases[i], http.StatusOK); err != nil {
			return err
		}
	}
	return nil
}
