//go:build e2e

package monitoring_test

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// bounds is a closed interval.
type bounds struct{ low, high float64 }

// answer is the complete result of a query. Its keys are the label sets, in the notation of checkAnswer.
type answer map[string]bounds

// guideQueries returns the queries in the guide's PromQL blocks, in order. Blank lines separate them.
func guideQueries(t *testing.T) (queries []string) {
	t.Helper()
	pattern := regexp.MustCompile("(?s)```promql\n(.*?)```")
	for _, block := range pattern.FindAllStringSubmatch(readFile(t, guideFile), -1) {
		queries = append(queries, strings.Split(strings.TrimSpace(block[1]), "\n\n")...)
	}
	return queries
}

// The workload runs under two Raft leaders and through all nodes, so no single node knows the totals.
func TestGuideQueries_ThreeNodes_ReturnExpectedAnswers(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	cluster := testcluster.Start(t, 3, "--ops-addr", "127.0.0.1:0", "--metrics-names", "mail,nightly,order-*")
	w := guideWorkload{prometheus: startPrometheus(t, cluster, "prometheus"), nodes: cluster.Nodes}
	w.await(`sum(sidelock_ready) == 3`) // increase() misses the events before the first scrape
	w.run(1)
	forceElection(t, cluster)
	w.run(2)

	leader, standby := cluster.NodesExcept(cluster.Leader())[0], cluster.Leader()
	leader.Post("/v1/elections/mail", "ttl", "1h").Want(t, 201)
	standby.Hold("/v1/elections/mail", "ttl", "1h").WantStarted(t)
	standby.Post("/v1/elections/other", "ttl", "1h").Want(t, 201)
	// Wait for the last events, so that the answers are final.
	w.await(`count(sidelock_election_is_leader{name="other"} == 1) == 1`, `sum(sidelock_election_is_leader) == 2`,
		`sum(sidelock_grants_ended_total) == 10`, `sum(sidelock_lock_wait_seconds_count) == 8`)

	expectations := []struct {
		question string
		want     answer
	}{
		{"Who leads", answer{"instance=" + opsAddress(t, leader) + " job=sidelock name=mail": {1, 1}}},
		{"How many seconds do clients wait", answer{"": w.waited.mean(4)}},
		{"How many seconds is it held", answer{"": w.held.mean(4)}},
		{"Which locks were lost", answer{
			"name=nightly reason=force_released": {1, 1},
			"name=order-* reason=expired":        {2, 2},
		}},
	}
	queries := guideQueries(t)
	if len(queries) != len(expectations) {
		t.Fatalf("%s has %d queries, but this test has %d expectations", guideFile, len(queries), len(expectations))
	}
	for i, e := range expectations {
		if !strings.HasPrefix(queries[i], "# "+e.question) {
			t.Errorf("query %d should answer %q, but is\n%s", i+1, e.question, queries[i])
		} else if err := w.checkAnswer(queries[i], e.want); err != nil {
			t.Error(err)
		}
	}
}

// guideWorkload uses the names in the guide, and measures for how many seconds nightly is waited for and held.
type guideWorkload struct {
	*prometheus
	nodes        []*testcluster.Node
	waited, held bounds
}

// run grants nightly twice, once after a wait. It also ends three grants that the queries for nightly must ignore.
func (w *guideWorkload) run(pass int) {
	t, path := w.t, "/v1/locks/nightly"
	holder, waiter := w.nodes[pass-1], w.nodes[pass]
	holder.Post(fmt.Sprint("/v1/locks/order-", pass), "ttl", "1s").Want(t, 201) // expires
	holder.Post("/v1/elections/nightly", "ttl", "1s").Want(t, 201)              // expires, but is not a lock
	lease := holder.Post("/v1/locks/unlisted", "ttl", "1h").Want(t, 201).Body.Lease
	holder.Delete("/v1/locks/unlisted", "lease", lease).Want(t, 200)

	beforeGrant := time.Now()
	lease = holder.Post(path, "ttl", "1h").Want(t, 201).Body.Lease
	afterGrant := time.Now()
	w.await(`sidelock_lock_age_seconds{name="nightly"} > 0.6`) // the hold must be clearly longer than the wait
	beforeQueued := time.Now()
	response := waiter.DoAsync("POST", path, "ttl", "1h", "wait", "1m")
	testcluster.Eventually(t, testenv.Timeout, "the waiter to be queued", func() error {
		if metrics := waiter.Get("/metrics").RawBody; !strings.Contains(metrics, `sidelock_waiters{kind="lock"} 1`) {
			return errors.New("the queue is empty")
		}
		return nil
	})
	afterQueued := time.Now()
	w.await(fmt.Sprintf(`timestamp(sidelock_waiters) * 1000 > %d`, afterQueued.UnixMilli()+400))
	beforeRelease := time.Now()
	holder.Delete(path, "lease", lease).Want(t, 200)
	second := (<-response).Want(t, 201).Body
	w.waited.add(beforeRelease.Sub(afterQueued), time.Since(beforeQueued))
	if pass == 1 {
		grant := fmt.Sprint(path, "/holders/", second.Token)
		waiter.AdminRequest("DELETE", grant, "immediate", "true", "message", "stuck").Want(t, 200)
	} else {
		waiter.Delete(path, "lease", second.Lease).Want(t, 200)
	}
	w.held.add(beforeRelease.Sub(afterGrant), time.Since(beforeGrant))
	w.await(fmt.Sprintf(`sum(sidelock_grants_ended_total{reason="expired"}) == %d`, 2*pass))
}

func (b *bounds) add(low, high time.Duration) {
	b.low += low.Seconds()
	b.high += high.Seconds()
}

// mean divides a total by a count. It allows 10% either way, because increase() extrapolates each series separately.
func (b *bounds) mean(count float64) bounds { return bounds{0.9 * b.low / count, 1.1 * b.high / count} }

// checkAnswer returns an error unless the query returns exactly the wanted series, with values within their bounds. A
// label set is written as sorted name=value pairs, without the metric's name.
func (p *prometheus) checkAnswer(query string, want answer) error {
	var found struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any
		}
	}
	if err := p.get("/api/v1/query", url.Values{"query": {query}}, &found); err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	matches := len(found.Result) == len(want)
	for _, r := range found.Result {
		delete(r.Metric, "__name__")
		var labels []string
		for _, name := range slices.Sorted(maps.Keys(r.Metric)) {
			labels = append(labels, name+"="+r.Metric[name])
		}
		b, wanted := want[strings.Join(labels, " ")]
		value, err := strconv.ParseFloat(fmt.Sprint(r.Value[1]), 64)
		matches = matches && wanted && err == nil && b.low <= value && value <= b.high
	}
	if !matches {
		return fmt.Errorf("%s\nreturns %v, want %v", query, found.Result, want)
	}
	return nil
}
