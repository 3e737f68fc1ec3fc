//go:build e2e

package e2e_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/recording"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestRecordedConversations_EachRelease_ResponsesMatch replays the requests that the clients of each release sent, each
// conversation to a new cluster. The responses must match, except for times, tokens, IDs, newly added fields, and the
// breaks that are listed beside the recording.
func TestRecordedConversations_EachRelease_ResponsesMatch(t *testing.T) {
	parallel(t)
	const root = "testdata/conversations"
	recording.Update(t, root, func(t *testing.T, dir string) {
		for name, talk := range conversations {
			r := &recorder{t: t, node: testcluster.Start(t, 1).Nodes[0]}
			talk(r)
			recording.Write(t, filepath.Join(dir, name+".txt"), r.recorded())
		}
	})
	recording.ForEach(t, root, "*.txt", func(t *testing.T, file string) {
		replayRecording(t, testcluster.Start(t, 1).Nodes[0], file)
	})
	t.Run("prerelease", func(t *testing.T) {
		replayRecording(t, testcluster.Start(t, 1).Nodes[0], filepath.Join(root, "v1.0.0.txt"))
	})
}

// conversations lists what -update records, by file name.
var conversations = map[string]func(*recorder){
	"go-pipeline": func(r *recorder) { r.useGoClient("pipeline", r) },
	"go-plain":    func(r *recorder) { r.useGoClient("plain", noPipelineTransport{r}) },
	"locks":       (*recorder).useLocks,
	"leases":      (*recorder).useLeases,
	"elections":   (*recorder).useElections,
	"values":      (*recorder).useValues,
	"rounds":      (*recorder).useRounds,
	"streams":     (*recorder).useStreams,
	"cluster":     (*recorder).useCluster,
}

// useGoClient sends the requests of the Go client. kind is "pipeline" or "plain".
func (r *recorder) useGoClient(kind string, transport http.RoundTripper) {
	t, n, ctx, must := r.t, r.node, r.t.Context(), r.must
	newClient := func(owner string) *client.Client {
		c, err := client.New("http://"+n.API, client.WithTransport(transport), client.WithOwner(owner))
		must(err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	c, other := newClient("first"), newClient("second")
	lock, err := c.Lock(ctx, kind, client.LockOptions{TTL: time.Minute, Metadata: map[string]string{"build": "17"}})
	must(err)
	must(lock.Save(ctx, []byte("row 4")))
	_, err = lock.Load(ctx)
	must(err)
	if _, err := other.TryLock(ctx, kind, client.LockOptions{}); !errors.Is(err, client.ErrHeld) {
		t.Fatal(err)
	}
	waited, queued := make(chan error, 1), make(chan int, 1)
	if kind == "pipeline" {
		go func() { waited <- waitOnce(ctx, other, kind, queued) }()
		<-queued
	} else {
		waited <- nil // a unary request does not report that it is queued
	}
	_, err = admin.New(c).GetLock(ctx, kind)
	must(err)
	must(lock.Release(ctx))
	must(<-waited)
	lock, err = c.Lock(ctx, kind, client.LockOptions{Round: client.RoundOptions{Name: "monday", NextRunIn: 24 * time.Hour}})
	must(err)
	must(lock.ReleaseWithExitCode(ctx, 0))
	if _, err := other.Lock(ctx, kind, client.LockOptions{Round: client.RoundOptions{Name: "monday"}}); !errors.Is(err, client.ErrRoundDone) {
		t.Fatal(err)
	}
	lock, err = c.LockAll(ctx, []string{kind + ".a", kind + ".b"}, client.HoldOptions{})
	must(err)
	must(lock.Release(ctx))
	leads, err := c.Campaign(ctx, kind, "10.0.0.1:80", client.HoldOptions{})
	must(err)
	must(leads.SetValue(ctx, "10.0.0.2:80"))
	_, err = other.GetElection(ctx, kind)
	must(err)
	must(leads.Release(ctx))
}

// waitOnce waits for a lock that another client holds, then releases it.
func waitOnce(ctx context.Context, c *client.Client, name string, queued chan<- int) error {
	lock, err := c.Lock(ctx, name, client.LockOptions{OnQueued: func(position int) { queued <- position }})
	if err != nil {
		return err
	}
	return lock.Release(ctx)
}

func (r *recorder) useLocks() {
	held := r.call(201, "POST /v1/locks/db", "owner=first&ttl=1h&metadata.build=17")
	r.call(200, "POST /v1/locks/db", "owner=first&ttl=1h&lease="+held.Lease)
	r.call(200, "PUT /v1/locks/db", "lease="+held.Lease)
	r.call(423, "POST /v1/locks/db", "owner=second")
	r.call(423, "POST /v1/locks/db", "owner=second&wait=10ms")
	r.call(400, "POST /v1/locks/db", "ttl=soon")
	r.call(200, "GET /v1/locks/db", "")
	r.call(200, "GET /v1/locks/db/holders/"+held.Token.String(), "")
	r.call(200, "DELETE /v1/locks/db", "lease="+held.Lease)
	r.call(410, "PUT /v1/locks/db", "lease="+held.Lease)
	r.call(412, "GET /v1/locks/db/holders/"+held.Token.String(), "")
	r.call(200, "GET /v1/locks/db/history", "")
	for _, owner := range []string{"first", "second"} {
		r.call(201, "POST /v1/locks/pool", "ttl=1h&limit=2&owner="+owner)
		r.call(201, "POST /v1/locks/shared", "ttl=1h&mode=shared&owner="+owner)
	}
	r.call(423, "POST /v1/locks/pool", "limit=2&owner=third")
	r.call(201, "POST /v1/locks", "names=a&names=b&ttl=1h&owner=first")
	r.call(200, "GET /v1/locks?page_size=3", "")
	r.call(200, "GET /v1/locks?after=pool", "")
	stuck := r.call(201, "POST /v1/locks/stuck", "owner=first&ttl=1h")
	r.callAdmin(200, "DELETE /v1/locks/stuck/holders/"+stuck.Token.String(), "message=hangs")
	r.call(410, "PUT /v1/locks/stuck", "lease="+stuck.Lease)
}

func (r *recorder) useLeases() {
	id := r.call(201, "POST /v1/leases", "owner=batch&ttl=1h").Lease
	held := r.call(201, "POST /v1/locks/a", "lease="+id)
	r.call(201, "POST /v1/locks/b", "lease="+id)
	r.call(200, "PUT /v1/leases/"+id, "")
	r.call(200, "GET /v1/leases/"+id, "")
	r.call(200, "GET /v1/leases", "")
	r.call(200, "DELETE /v1/locks/a", "lease="+id+"&token="+held.Token.String())
	r.call(200, "DELETE /v1/leases/"+id, "")
	r.call(410, "PUT /v1/leases/"+id, "")
}

func (r *recorder) useElections() {
	const path = " /v1/elections/web"
	first := r.call(201, "POST"+path, "owner=first&ttl=1h&value=first:80")
	second := r.call(201, "POST"+path, "owner=second&ttl=1h&value=second:80&wait=10ms")
	third := r.call(201, "POST"+path, "owner=third&ttl=1h&value=third:80&priority=7&wait=10ms")
	r.call(200, "PUT"+path, "value=first:81&lease="+first.Lease)
	r.call(200, "PUT"+path, "lease="+second.Lease)
	r.call(200, "GET"+path, "")
	r.call(200, "GET /v1/elections", "")
	r.call(200, "DELETE"+path, "lease="+first.Lease)
	third = r.call(200, "PUT"+path, "lease="+third.Lease)
	r.callAdmin(202, "POST"+path+"/transfer", "to=second&token="+third.Token.String())
	r.call(410, "PUT"+path, "lease="+third.Lease)
	r.call(200, "GET"+path+"/history", "")
}

func (r *recorder) useValues() {
	const path = " /v1/values/rows"
	r.call(404, "GET"+path, "")
	stored := r.call(200, "PUT"+path, "value=1&version=0")
	r.call(412, "PUT"+path, "value=2&version=0")
	r.call(200, "PUT"+path, "value_base64=AP8%3D&version="+stored.Version.String())
	r.call(200, "GET"+path, "")
	held := r.call(201, "POST /v1/locks/rows", "owner=first&ttl=1h")
	r.call(200, "PUT"+path, "value=3&token="+held.Token.String())
	r.call(200, "GET /v1/values", "")
	r.call(200, "DELETE /v1/locks/rows", "lease="+held.Lease)
	r.call(412, "PUT"+path, "value=4&token="+held.Token.String())
	r.call(200, "DELETE"+path, "")

	// The feature level decides whether a held name's value can be changed without a token.
	r.call(200, "PUT /v1/values/held", "value=1")
	r.call(201, "POST /v1/locks/held", "owner=first&ttl=1h")
	r.call(anyStatus, "PUT /v1/values/held", "value=2")
	r.call(anyStatus, "DELETE /v1/values/held", "")
	r.call(201, "POST /v1/elections/led", "owner=first&ttl=1h")
	r.call(anyStatus, "PUT /v1/values/led", "value=1")
}

func (r *recorder) useRounds() {
	run := func(name, form, exitCode string) {
		id := r.call(201, "POST /v1/locks/"+name, "owner=first&ttl=1h&"+form).Lease
		r.call(200, "DELETE /v1/locks/"+name, "lease="+id+"&exit_code="+exitCode)
	}
	run("mail", "round=monday&job=send", "0")
	r.call(409, "POST /v1/locks/mail", "round=monday")
	r.call(422, "POST /v1/locks/mail", "round=monday&job=other")
	run("mail", "round=tuesday", "3")
	r.call(409, "POST /v1/locks/mail", "round=tuesday")
	run("mail", "round=tuesday&max_attempts=2", "0")
	r.call(200, "GET /v1/rounds", "")
	r.callAdmin(200, "DELETE /v1/rounds", "name=mail")

	// The feature level decides whether a scheduled round that is older than all retained ones runs again.
	for n := range lease.MaxRetainedRounds + 1 {
		run("hourly", encodeForm(hourlyRound(n)), "0")
	}
	r.call(anyStatus, "POST /v1/locks/hourly", "owner=first&ttl=1h&"+encodeForm(hourlyRound(0)))
}

// hourlyRound returns the parameters of the nth round of a job that catches up. Round 16 is the current one.
func hourlyRound(n int) []string {
	delay := fmt.Sprintf("%dh1m", 16-n)
	return []string{"round", fmt.Sprint("hour-", n), "schedule", "hourly", "start_delay", delay, "next_run_in", "59m"}
}

func encodeForm(pairs []string) string {
	form := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		form.Add(pair[0], pair[1])
	}
	return form.Encode()
}

func (r *recorder) useStreams() {
	events := r.open(200, r.request(r.node.API, "GET /v1/events?prefix=db", ""))
	state := r.readLine(events)
	held := r.readLine(r.open(200, r.request(r.node.API, "POST /v1/locks/db/hold", "owner=first&ttl=1h")))
	r.readLine(events)
	waiter := r.open(200, r.request(r.node.API, "POST /v1/locks/db/hold", "owner=second&ttl=1h&wait=1h"))
	r.readLine(waiter)
	r.call(200, "DELETE /v1/locks/db", "lease="+held.Lease)
	r.readLine(waiter)
	resume := r.request(r.node.API, "GET /v1/events?prefix=db", "")
	resume.Header.Set("Last-Event-ID", state.ID)
	resumed := r.open(200, resume)
	for r.readLine(resumed).Event != "released" {
	}
	r.readLine(r.open(200, r.request(r.node.API, "POST /v1/elections/web/hold", "owner=first&ttl=1h&value=first:80")))
	r.readLine(r.open(200, r.request(r.node.API, "GET /v1/events", "")))
}

func (r *recorder) useCluster() {
	r.call(201, "POST /v1/elections/web", "owner=first&ttl=1h")
	r.call(200, "GET /v1/cluster", "")
	r.call(200, "GET /v1/cluster/leader", "")
	r.callAdmin(200, "PUT /v1/cluster/limits", "max_leases=4711")
	r.call(404, "GET /v1/unknown", "")
	for _, path := range []string{"/livez", "/healthz", "/readyz", "/health/leader/web"} {
		r.open(200, r.request(r.node.API, "GET "+path, "")) // probes read only the status
	}
	r.open(503, r.request(r.node.API, "GET /health/leader/other", ""))
}

// anyStatus accepts every status while a conversation is recorded.
const anyStatus = 0

// reply holds the fields of a response that a conversation sends back.
type reply struct {
	Event, ID, Lease string
	Token, Version   json.Number
}

func (r *recorder) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// request returns a request with a form. ask is the method and the path.
func (r *recorder) request(host, ask, form string) *http.Request {
	method, path, _ := strings.Cut(ask, " ")
	req, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+host+path, strings.NewReader(form))
	r.must(err)
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return req
}

// open sends a request and returns the body of the response, which stays open until the test finishes.
func (r *recorder) open(status int, req *http.Request) *bufio.Reader {
	r.t.Helper()
	resp, err := r.RoundTrip(req)
	r.must(err)
	r.t.Cleanup(func() { resp.Body.Close() })
	if status != anyStatus && resp.StatusCode != status {
		body, _ := io.ReadAll(resp.Body)
		r.t.Fatalf("%s %s: %d %s, want %d", req.Method, req.URL, resp.StatusCode, body, status)
	}
	return bufio.NewReader(resp.Body)
}

func (r *recorder) readLine(body *bufio.Reader) (got reply) {
	r.t.Helper()
	line, _ := body.ReadBytes('\n') // an incomplete line fails to decode
	r.must(json.Unmarshal(line, &got))
	return got
}

func (r *recorder) call(status int, ask, form string) reply {
	r.t.Helper()
	return r.readLine(r.open(status, r.request(r.node.API, ask, form)))
}

func (r *recorder) callAdmin(status int, ask, form string) {
	r.t.Helper()
	r.readLine(r.open(status, r.request(adminHost, ask, form)))
}
