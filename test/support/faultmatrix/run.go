package faultmatrix

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

const (
	renewInterval   = 5 * time.Second // a third of the default TTL, as the HTTP guide recommends
	acquireInterval = time.Second
	retryBackoff    = 50 * time.Millisecond
	statusInterval  = time.Second
	runGrace        = 3300 * time.Millisecond // the default of `sidelock run`
	// warmUpInterval makes the fault begin just before a renewal, when a holder has the least time left.
	warmUpInterval = renewInterval - 200*time.Millisecond
)

// Sidecar is a healthy node, as its clients see it.
type Sidecar struct {
	Name    string
	URL     string // base URL of the API
	HTTP    *http.Client
	Library *client.Client
}

// Run starts holders and elected leaders on the healthy nodes, and remote clients that wait on the node named faulty. It
// calls inject, and observes them for [Duration]. It fails the test if a holder loses its grant, if a remote client is
// stranded, or if the status on some node never shows the cell's symptom. It returns the longest time that an acquire
// took, which the caller compares with MaxDelay.
func (c Cell) Run(t *testing.T, faulty string, healthy []Sidecar, network Network, inject func()) time.Duration {
	t.Helper()
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	remote := startRemoteClients(ctx, t, network, faulty, healthy)
	clients.Go(remote.running.Wait)
	start := func(s Sidecar, report reportFunc, run func() error) {
		clients.Go(func() {
			if err := run(); err != nil {
				report(t, "%s is faulty, and on %s: %v", faulty, s.Name, err)
			}
		})
	}
	for _, s := range healthy {
		for _, keep := range s.acquireGrants(t) {
			start(s, reporter(c.mayLoseGrants()), func() error { return keep(ctx) })
		}
	}
	sleep(ctx, warmUpInterval)
	inject()
	clients.Go(func() { remote.release(ctx) })
	delays := make([]time.Duration, len(healthy))
	for i, s := range healthy {
		start(s, c.Errorf, func() error { return s.awaitSymptom(ctx, faulty, c.symptom) })
		clients.Go(func() { delays[i] = s.measureAcquires(ctx) })
	}
	sleep(ctx, Duration)
	stop()
	clients.Wait()
	c.checkRemoteClients(t, remote)
	return slices.Max(delays)
}

func (c Cell) checkRemoteClients(t *testing.T, remote *remoteClients) {
	t.Helper()
	check := func(name string, err error, limitation bool) {
		if err != nil {
			reporter(limitation)(t, "the remote %s: %v", name, err)
		}
	}
	// A node that loses packets works just often enough to keep its clients. A paused one cannot notify them, and
	// only the standby has keepalives of its own.
	check("standby", remote.standby, c.Fault == PacketLoss)
	check("waiter", remote.waiter, c.Fault == PacketLoss || c.Fault == Pause)
	check("watcher", remote.watcher, c.Fault == PacketLoss || c.Fault == Pause)
}

// Errorf reports a violated requirement. It fails the test unless the cell is a known limitation.
func (c Cell) Errorf(t *testing.T, format string, args ...any) {
	t.Helper()
	reporter(c.isKnownLimitation())(t, format, args...)
}

// A reportFunc reports a violated requirement.
type reportFunc func(t *testing.T, format string, args ...any)

// reporter returns a function that fails the test, or only logs if the violation is a known limitation.
func reporter(limitation bool) reportFunc {
	if !limitation {
		return (*testing.T).Errorf
	}
	return func(t *testing.T, format string, args ...any) { t.Logf("known limitation: "+format, args...) }
}

// A holder keeps a grant until its context is done. It returns an error if the grant is lost before that.
type holder func(context.Context) error

// acquireGrants acquires one grant for each kind of client.
func (s Sidecar) acquireGrants(t *testing.T) []holder {
	t.Helper()
	watch := func(grant libraryGrant, err error) holder {
		if err != nil {
			t.Fatalf("%s: %v", s.Name, err)
		}
		return func(ctx context.Context) error { return watchGrant(ctx, grant) }
	}
	return []holder{
		s.acquirePlain(t, "/v1/locks/plain-"+s.Name),
		s.acquirePlain(t, "/v1/elections/plain-"+s.Name),
		watch(s.Library.Lock(t.Context(), "library-lock-"+s.Name, client.LockOptions{})),
		watch(s.Library.Lock(t.Context(), "like-run-"+s.Name, client.LockOptions{Grace: runGrace})),
		watch(s.Library.Campaign(t.Context(), "library-election-"+s.Name, "", client.HoldOptions{})),
	}
}

// libraryGrant is a lock or a leadership of the Go client.
type libraryGrant interface {
	Name() string
	Context() context.Context
	Release(context.Context) error
}

func watchGrant(ctx context.Context, grant libraryGrant) error {
	<-ctx.Done()
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewInterval)
	defer cancel()
	defer func() { _ = grant.Release(cleanup) }() // only stops the client's goroutines
	if err := context.Cause(grant.Context()); err != nil {
		return fmt.Errorf("lost %s: %w", grant.Name(), err)
	}
	return nil
}

// plainGrant has the fields that the responses for locks and elections share.
type plainGrant struct {
	Lease    string           `json:"lease"`
	Token    uint64           `json:"token"`
	At       api.Milliseconds `json:"at_ms"`
	ValidFor api.Milliseconds `json:"valid_for_ms"`
}

// deadline returns the deadline that the response to a request sets, given when that request was sent.
func (g plainGrant) deadline(sent time.Time) time.Time {
	return sent.Add(g.At.Duration() + g.ValidFor.Duration())
}

// acquirePlain acquires a grant as a script with curl does. Its holder renews on a fixed schedule, without retries.
func (s Sidecar) acquirePlain(t *testing.T, path string) holder {
	t.Helper()
	var first plainGrant
	sent := time.Now()
	if err := s.request(t.Context(), http.MethodPost, path, "", &first); err != nil {
		t.Fatalf("%s: %v", s.Name, err)
	}
	deadline := first.deadline(sent)
	return func(ctx context.Context) error {
		for ctx.Err() == nil {
			sleep(ctx, time.Until(sent.Add(renewInterval)))
			var renewed plainGrant
			sent = time.Now()
			err := s.request(ctx, http.MethodPut, path, "lease="+first.Lease, &renewed)
			switch {
			case time.Now().After(deadline):
				return fmt.Errorf("lost %s: no renewal succeeded in time", path)
			case err != nil:
				continue
			case renewed.Token != first.Token:
				return fmt.Errorf("lost %s: the token changed from %d to %d", path, first.Token, renewed.Token)
			}
			deadline = renewed.deadline(sent)
		}
		return nil
	}
}

// measureAcquires acquires free locks until ctx is done, and returns the longest time from an attempt to the next grant.
func (s Sidecar) measureAcquires(ctx context.Context) (longest time.Duration) {
	waitingSince := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		err := s.request(ctx, http.MethodPost, fmt.Sprintf("/v1/locks/new-%s-%d", s.Name, i), "ttl=1h", &plainGrant{})
		longest = max(longest, time.Since(waitingSince))
		if err != nil {
			sleep(ctx, retryBackoff)
			continue
		}
		sleep(ctx, acquireInterval)
		waitingSince = time.Now()
	}
	return longest
}

// awaitSymptom polls the status until it shows the symptom, and returns an error if ctx is done first.
func (s Sidecar) awaitSymptom(ctx context.Context, faulty string, want symptom) error {
	var last api.Health
	for ; ctx.Err() == nil; sleep(ctx, statusInterval) {
		var status api.Cluster
		if s.request(ctx, http.MethodGet, "/v1/cluster", "", &status) != nil {
			continue
		}
		if want.appearsIn(status, faulty) {
			return nil
		}
		last = status.Health
	}
	return fmt.Errorf("the status never reported it as %s; the last one was %+v", want, last)
}

func (s symptom) appearsIn(status api.Cluster, faulty string) bool {
	switch s {
	case unreachable: // without a Raft leader, healthy nodes may look unreachable too
		return status.Health.Available &&
			slices.ContainsFunc(status.Members, func(m api.Member) bool { return m.Name == faulty && !m.IsHealthy() })
	case unlisted:
		return !slices.ContainsFunc(status.Members, func(m api.Member) bool { return m.Name == faulty })
	case badDisk:
		pattern := regexp.MustCompile(`\b` + faulty + `\b.*\bdisk\b`)
		return slices.ContainsFunc(slices.Concat(status.Health.Causes, status.Health.Notes), pattern.MatchString)
	default:
		return true
	}
}

// request sends a form and decodes a successful response into result.
func (s Sidecar) request(ctx context.Context, method, path, form string, result any) error {
	req, err := http.NewRequestWithContext(ctx, method, s.URL+path, strings.NewReader(form))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := s.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, body)
	}
	return json.Unmarshal(body, result)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
