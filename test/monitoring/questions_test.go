//go:build e2e

package monitoring_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// The questions, in the order of the dashboard's first row.
const (
	whoLeads = iota
	standbys
	leaderChanges
	lostGrants
	holdTime
	waitTime
	refusals
	acquireLatency
)

// lockMethod is a way to use a lock. Its command acquires and releases $LOCK through $API, and waits if $WAIT is set.
type lockMethod struct{ label, command string }

var lockMethods = []lockMethod{
	{"curl", `id=lease-0123456789-0123456789-$WAIT; url=$API/v1/locks/$LOCK
		curl -fs -d lease=$id -d ttl=1h ${WAIT:+-d wait=1h} $url && curl -fs -X DELETE -d lease=$id $url`},
	{"stream", `id=stream-0123456789-0123456789-$WAIT; url=$API/v1/locks/$LOCK
		curl -fsN -d lease=$id -d wait=${WAIT:-0s} $url/hold |
		{ grep -q '"held"' && curl -fs -X DELETE -d lease=$id $url && cat; }`},
	{"run", `flag=${WAIT:+--wait=1h}; "$PROGRAM" run --server $API ${flag:---no-wait} $LOCK -- true`},
	{label: "order-*"}, // the Go client
}

func (m lockMethod) lockName() string { return strings.Replace(m.label, "*", "17", 1) }

func (m lockMethod) use(t *testing.T, n *testcluster.Node, wait string) error {
	if m.command != "" {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", m.command)
		cmd.Env = append(cmd.Environ(), "API=http://"+n.API, "LOCK="+m.lockName(), "WAIT="+wait, "PROGRAM="+testcluster.Binary())
		return cmd.Run()
	}
	c, err := client.New("http://" + n.API)
	if err != nil {
		return err
	}
	defer c.Close()
	acquire := c.Lock
	if wait == "" {
		acquire = c.TryLock
	}
	lock, err := acquire(t.Context(), m.lockName(), client.LockOptions{})
	if err != nil {
		return err
	}
	return lock.Release(t.Context())
}

// application is an application whose sidecar is a proxy. It competes with the clients of a node that is not scraped.
type application struct {
	*prometheus
	sidecar, rival *testcluster.Node
}

func TestQuestions_Dashboard_ReturnsExpectedValues(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "prometheus")
	testenv.Require(t, "curl")
	flags := []string{"--ops-addr", "127.0.0.1:0", "--peer-insecure", "--metrics-names", "curl,stream,run,order-*,mail"}
	cluster := testcluster.Start(t, 1, flags...)
	flags = append(append(flags, testcluster.JoinArgs(cluster.Nodes[0])...), "--role", "proxy", "--bootstrap-expect", "1")
	a := application{sidecar: cluster.AddNode("sidecar", flags...)}
	a.sidecar.Start()
	a.prometheus = startPrometheus(t, cluster, "prometheus")
	a.rival = cluster.AddNode("rival", flags...)
	a.rival.Start()
	cluster.AwaitReady()
	a.await(`sum(sidelock_ready) == 2`,
		`absent({__name__=~"sidelock_(grant.*|resource.*|leases|locks_held|waiters)"} and on (instance) `+onProxy+`)`)

	for _, m := range lockMethods {
		a.checkLock(m)
	}
	a.checkElection()
	a.await(`sum(sidelock_grants_total{kind="lock"}) == 8`, `sum(sidelock_lock_wait_seconds_count) == 4`,
		`count(sidelock_resource_holders{kind="election"}) == 1`, `absent({name="order-17"})`)

	a.checkClientTimeout()

	cluster.Nodes[0].Kill() // the sidecar still knows that its candidate leads
	a.await(`sum(sidelock_raft_has_leader) == 0`)
	a.wantAnswer(whoLeads, "mail", 1, 1)
}

const onProxy = `sidelock_role{role="proxy"} == 1`

// checkLock has the application be rejected once, and then wait until the rival loses the lock.
func (a application) checkLock(m lockMethod) {
	t, path, start := a.t, "/v1/locks/"+m.lockName(), time.Now()
	token := a.rival.Post(path, "ttl", "1h").Want(t, 201).Body.Token
	if m.use(t, a.sidecar, "") == nil {
		t.Fatalf("%s acquired a held lock", m.label)
	}
	done := make(chan error, 1)
	go func() { done <- m.use(t, a.sidecar, "1h") }()
	a.await(`max(sidelock_waiters{kind="lock"}) == 1`,
		fmt.Sprintf(`sum(sidelock_acquire_duration_seconds_count{name=%q}) == 2`, m.label))
	untilQueued := time.Since(start).Seconds()
	// Once a scrape 150 ms later still shows the waiter, its wait and the rival's hold are longer than 0.1 s.
	a.await(fmt.Sprintf(`sidelock_waiters{kind="lock"} == 1 and timestamp(sidelock_waiters) * 1000 > %d`, time.Now().UnixMilli()+150))
	if m.label == m.lockName() {
		a.await(fmt.Sprintf(`sidelock_lock_age_seconds{name=%q} > 0.1`, m.label), `count(sidelock_lock_age_seconds > 0) == 1`)
	}
	a.rival.AdminRequest("DELETE", fmt.Sprint(path, "/holders/", token), "immediate", "true", "message", "stuck").Want(t, 200)
	if err := <-done; err != nil {
		t.Fatalf("%s: %v", m.label, err)
	}
	elapsed := time.Since(start).Seconds()
	a.wantAnswer(holdTime, m.label, 0.05, elapsed) // the mean of the rival's hold and the application's short one
	a.wantAnswer(waitTime, m.label, 0.1, elapsed)
	a.wantMean(holdTime, m.label, "sidelock_grant_duration_seconds")
	a.wantMean(waitTime, m.label, "sidelock_lock_wait_seconds")
	a.wantMean(acquireLatency, m.label, "sidelock_acquire_duration_seconds")
	a.wantAnswer(refusals, m.label, 1, 1)
	a.wantAnswer(lostGrants, m.label, 1, 1)
	a.await(fmt.Sprintf(`sum(sidelock_acquire_duration_seconds_sum{name=%q}) < %f`, m.label, untilQueued))
}

// checkClientTimeout has the Go client give up a wait, of whose deadline the sidecar knows nothing.
func (a application) checkClientTimeout() {
	a.rival.Post("/v1/locks/order-18", "ttl", "1h").Want(a.t, 201)
	c, err := client.New("http://" + a.sidecar.API)
	if err != nil {
		a.t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(a.t.Context())
	go func() { _, _ = c.Lock(ctx, "order-18", client.LockOptions{}) }()
	a.await(`sum(sidelock_acquire_duration_seconds_count{name="order-*"}) == 3`)
	cancel()
	a.await(`sum(sidelock_acquire_rejections_total{name="order-*"}) == 2`)
}

// checkElection has the application stand by, and then take over from the rival.
func (a application) checkElection() {
	t := a.t
	lease := a.rival.Post("/v1/elections/mail", "ttl", "1h").Want(t, 201).Body.Lease
	c, err := client.New("http://" + a.sidecar.API)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	other, err := c.Campaign(t.Context(), "other", "", client.HoldOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.await(`sidelock_requests_total{op=~"election_.*"} > 0`, `sum(sidelock_grants_total{kind="election", name=""}) == 1`)

	a.sidecar.Hold("/v1/elections/mail", "ttl", "1h").WantStarted(t)
	a.wantAnswer(standbys, "mail", 1, 1)
	a.await(`max(sidelock_election_is_leader) == 0`, `sidelock_waiters{kind="election"} == 1`,
		`sidelock_waiters{kind="lock"} == 0`, `sum(sidelock_holds{kind="lock"}) == 0`,
		`sum(sidelock_holds{kind="election", state="waiting"}) == 1`)
	a.rival.Put("/v1/elections/mail", "lease", lease).Want(t, 200)
	a.await(`sum(sidelock_renewal_margin_ratio_count{kind="election"}) == 1`, `sum(sidelock_renewal_margin_ratio_count) == 1`,
		`max(sidelock_lock_age_seconds) == 0`)
	a.rival.Delete("/v1/elections/mail", "lease", lease).Want(t, 200)
	a.wantAnswer(whoLeads, "mail", 1, 1)
	a.await(`sidelock_election_is_leader == 1 and on (instance) ` + onProxy)
	a.wantAnswer(standbys, "mail", 0, 0)
	a.wantAnswer(leaderChanges, "mail", 2, 2)
}

// wantAnswer waits until the panel for a question returns a value from low to high for a name.
func (a application) wantAnswer(question int, name string, low, high float64) {
	a.t.Helper()
	a.await(fmt.Sprintf(`%s >= %f <= %f`, questionQuery(a.t, question, name), low, high))
}

// wantMean waits until the answer to a question is within 0.1% of the mean of all that a histogram has recorded.
func (a application) wantMean(question int, name, histogram string) {
	a.t.Helper()
	mean := fmt.Sprintf(`sum(%[1]s_sum{name=%[2]q}) / sum(%[1]s_count{name=%[2]q})`, histogram, name)
	a.await(fmt.Sprintf(`%s / (%s) > 0.999 < 1.001`, questionQuery(a.t, question, name), mean))
}

// questionQuery returns the dashboard's query for a question, with the default time range, reduced to one value for a name.
func questionQuery(t *testing.T, question int, name string) string {
	t.Helper()
	board := readDashboard(t)
	query := board.expandVariables(board.Panels[1+question].Targets[0].Expr)
	return fmt.Sprintf(`sum((%s) and on (name) label_replace(vector(1), "name", %q, "", ""))`, query, name)
}

// TestQuestions_NightlyJob_AnsweredAllDay records one event of each kind at 02:00, and restarts the node at 12:00.
func TestQuestions_NightlyJob_AnsweredAllDay(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "promtool")
	var series, checks strings.Builder
	for _, c := range []struct {
		question           int
		metric, kind, name string
		want               float64
	}{
		{leaderChanges, "sidelock_grants_total", "election", "mail", 1},
		{lostGrants, "sidelock_grants_ended_total", "lock", "nightly", 1},
		{holdTime, "sidelock_grant_duration_seconds_sum", "lock", "nightly", 3900},
		{waitTime, "sidelock_lock_wait_seconds_sum", "", "nightly", 17},
		{refusals, "sidelock_acquire_rejections_total", "lock", "nightly", 1},
		{acquireLatency, "sidelock_acquire_duration_seconds_sum", "lock", "nightly", 0.003},
	} {
		const input = `{series: '%s{job="sidelock", kind=%q, name=%q}', values: 0+0x119 %g+0x599 0+0x840},`
		fmt.Fprintf(&series, input, c.metric, c.kind, c.name, c.want)
		if histogram, ok := strings.CutSuffix(c.metric, "_sum"); ok {
			fmt.Fprintf(&series, input, histogram+"_count", c.kind, c.name, 1.0)
		}
		query := questionQuery(t, c.question, c.name)
		for _, at := range []string{"2h30s", "9h30s", "25h30s"} { // between scrapes, so that increase() extrapolates
			fmt.Fprintf(&checks, `{expr: %q, eval_time: %s, exp_samples: [{labels: "{}", value: %g}]},`,
				"round("+query+", 1e-6)", at, c.want)
		}
	}
	file := filepath.Join(t.TempDir(), "questions.yaml")
	writeFile(t, file, fmt.Sprintf(`tests: [{interval: 1m, input_series: [%s], promql_expr_test: [%s]}]`, &series, &checks))
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// await waits until all queries return data.
func (p *prometheus) await(queries ...string) {
	p.t.Helper()
	testcluster.Eventually(p.t, testenv.Timeout, "the expected values", func() (err error) {
		for _, query := range queries {
			err = errors.Join(err, p.checkHasData(query))
		}
		return err
	})
}
