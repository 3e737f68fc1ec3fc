package httpapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

type problemDocument struct {
	Type, Code, Title, Detail, Param, Lease, Reason, Message string
	Status                                                   int
	Retryable                                                bool
	QueueLength                                              int              `json:"queue_length"`
	EndedAgo                                                 int              `json:"ended_ago_ms"`
	Holders                                                  []map[string]any `json:"holders"`
}

func decodeProblem(t *testing.T, resp *http.Response) problemDocument {
	t.Helper()
	if got := resp.Header.Get("Content-Type"); got != "application/problem+json" {
		t.Fatalf("%d with %s", resp.StatusCode, got)
	}
	var d problemDocument
	if err := json.NewDecoder(resp.Body).Decode(&d); err != nil {
		t.Fatal(err)
	}
	if d.Status != resp.StatusCode || d.Type != "urn:sidelock:problem:"+d.Code || d.Title == "" || d.Detail == "" {
		t.Errorf("%d: %+v", resp.StatusCode, d)
	}
	return d
}

func TestProblem_StateMachineRejections(t *testing.T) {
	statuses := map[lease.Code]int{
		lease.Forbidden: 403, lease.NotHolder: 409, lease.TokenRequired: 409, lease.NoSuccessor: 409, lease.ClusterMismatch: 409, lease.LeaseEnded: 410, lease.StaleToken: 412,
		lease.LeaseMismatch: 422,
		lease.LockHeld:      423, lease.WaitTimeout: 423, lease.RoundDone: 409, lease.RoundFailed: 409, lease.RoundConflict: 422, lease.TooManyWaiters: 429,
		lease.TooManyLeases: 429, lease.QuotaExceeded: 429, lease.VersionMismatch: 412, lease.ValueQuotaExceeded: 429,
	}
	for _, code := range httpapi.CodesIn(httpapi.LeaseCodes) {
		switch code {
		case lease.UnknownSession, lease.StaleCommand, lease.NotBootstrapped: // never returned to clients
			continue
		}
		node := newFakeNode()
		node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
			return locks.TimedResult{Result: lease.Result{
				Code:  code,
				Index: 7,
				Rejection: lease.Rejection{
					InvalidParam: "owner",
					QueueLength:  1,
					Holders:      []lease.Holder{holder},
					RetryAfter:   1100 * time.Millisecond,
				},
			}}, nil
		}
		// A release can fail with the most codes, but not with lock_held. An acquire cannot fail because of a token.
		method, path := "DELETE", "/v1/locks/a"
		if s := statuses[code]; s == 423 || s == 429 || code == lease.RoundDone || code == lease.RoundFailed {
			method = "POST"
		}
		body := "lease=" + clientLeaseID
		if code == lease.VersionMismatch || code == lease.ValueQuotaExceeded {
			method, path, body = "PUT", "/v1/values/a", "value=x"
		}
		a := httpapi.New(httpapi.Config{Node: node})
		handler := a.Handler()
		if code == lease.ClusterMismatch {
			handler, method, path, body = a.AdminHandler(), "POST", "/v1/restore", "last_token=5&cluster_id=other"
		}
		if code == lease.NoSuccessor {
			handler, method, path, body = a.AdminHandler(), "POST", "/v1/elections/a/transfer", "token=5"
		}
		resp := doRequest(t, handler, formRequest(method, path, body))
		want := statuses[code]
		if want == 0 {
			want = 400
		}
		d := decodeProblem(t, resp)
		if resp.StatusCode != want || d.Code != string(code) || d.Param != "owner" ||
			resp.Header.Get("Sidelock-Index") != "7" {
			t.Errorf("%s: %d %+v", code, resp.StatusCode, d)
		}
		after := resp.Header.Get("Retry-After")
		if waits := want == 423 || want == 429 || want == 503; waits != (after == "2") || waits != d.Retryable {
			t.Errorf("%s: Retry-After %q, retryable %v", code, after, d.Retryable)
		}
		if shows := want == 423 || code == lease.StaleToken; shows != (len(d.Holders) == 1) {
			t.Errorf("%s: holders %v", code, d.Holders)
		}
	}
}

func TestProblem_LockHeld_ListsHoldersWithoutLeaseIDs(t *testing.T) {
	node := newFakeNode()
	node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
		return locks.TimedResult{Result: lease.Result{
			Code:      lease.LockHeld,
			Rejection: lease.Rejection{QueueLength: 1, Holders: []lease.Holder{holder, gone}},
		}}, nil
	}
	_, got := responseTo(t, node, formRequest("POST", "/v1/locks/deploy", ""))
	const want = `"queue_length":1,"holders":[{"owner":"web-1","token":41,"limit":1,"held_ms":8200,"expires_in_ms":9100,"metadata":{}},{"owner":"cron","token":44,"limit":1,"held_ms":0,"expires_in_ms":60000,"metadata":{},"end_reason":"force_released"}]}`
	if !strings.HasSuffix(got, want) || strings.Contains(got, `"lease"`) {
		t.Errorf("\n got %s\nwant …%s", got, want)
	}
}

func TestProblem_LeaseEnded_ReportsReasonAndTime(t *testing.T) {
	node := newFakeNode()
	node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
		return locks.TimedResult{Result: lease.Result{
			Code:        lease.LeaseEnded,
			Termination: lease.Termination{EndReason: lease.ReasonForceReleased, EndedAgo: 1500 * time.Millisecond, Message: "stuck"},
		}}, nil
	}
	node.query = func(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		ended := lease.Result{
			Code:        lease.LeaseEnded,
			Termination: lease.Termination{EndReason: lease.ReasonForceReleased, EndedAgo: 1500 * time.Millisecond, Message: "stuck"},
		}
		return lease.QueryResult{Code: lease.LeaseEnded, Lease: &ended, Index: 7}, locks.ReadInfo{Index: 7}, nil
	}
	h := httpapi.New(httpapi.Config{Node: node}).Handler()
	for _, r := range []*http.Request{formRequest("PUT", "/v1/locks/a", "lease="+clientLeaseID),
		formRequest("GET", "/v1/leases/"+clientLeaseID, "")} {
		resp := doRequest(t, h, r)
		if d := decodeProblem(t, resp); resp.StatusCode != 410 || d.Reason != "force_released" || d.EndedAgo != 1500 ||
			d.Message != "stuck" || d.Retryable {
			t.Errorf("%d %+v", resp.StatusCode, d)
		}
	}
}

func TestProblem_WaitersLeaseExpired_IsRetryableOnlyIfUnnamed(t *testing.T) {
	for _, c := range []struct {
		reason lease.EndReason
		body   string
		want   int
	}{
		{lease.ReasonExpired, "wait=1m", 503},
		{lease.ReasonExpired, "wait=1m&lease=" + clientLeaseID, 410},
		{lease.ReasonForceReleased, "wait=1m", 410},
	} {
		node := newFakeNode()
		node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
			ended := lease.Result{Code: lease.LeaseEnded, Termination: lease.Termination{EndReason: c.reason}}
			return locks.TimedResult{Result: ended}, nil
		}
		h := httpapi.New(httpapi.Config{Node: node}).Handler()
		for _, path := range []string{"/v1/locks/a", "/v1/locks?names=a&names=b", "/v1/elections/a"} {
			resp := doRequest(t, h, formRequest("POST", path, c.body))
			if d := decodeProblem(t, resp); resp.StatusCode != c.want || d.Retryable != (c.want == 503) {
				t.Errorf("%s with %s, %s: got %d %+v, want %d", path, c.body, c.reason, resp.StatusCode, d, c.want)
			}
		}
	}
}

func TestProblem_LeaseNotFound_SaysToAcquireAgain(t *testing.T) {
	node := newFakeNode()
	node.do = func(context.Context, lease.Command) (locks.TimedResult, error) {
		return locks.TimedResult{Result: lease.Result{Code: lease.LeaseEnded}}, nil
	}
	h := httpapi.New(httpapi.Config{Node: node}).Handler()
	resp := doRequest(t, h, formRequest("POST", "/v1/locks/a", "lease="+clientLeaseID))
	detail := decodeProblem(t, resp).Detail
	for _, want := range []string{"lease not found", "acquire again with a new lease ID or without one"} {
		if resp.StatusCode != 410 || !strings.Contains(detail, want) {
			t.Errorf("got %d %q, want 410 with %q", resp.StatusCode, detail, want)
		}
	}
}

func TestProblem_StaleTokenOnRead_Is412(t *testing.T) {
	node := newFakeNode()
	node.query = func(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		return lease.QueryResult{Code: lease.StaleToken, Resource: &lease.ResourceInfo{Name: "a", Holders: []lease.Holder{holder}}},
			locks.ReadInfo{Index: 7}, nil
	}
	resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest("GET", "/v1/locks/a/holders/5", ""))
	if d := decodeProblem(t, resp); resp.StatusCode != 412 || d.Code != "stale_token" || len(d.Holders) != 1 {
		t.Errorf("%d %+v", resp.StatusCode, d)
	}
}

func TestProblem_ReplicationErrors(t *testing.T) {
	for _, code := range httpapi.CodesIn(httpapi.ReplicaCodes) {
		node := newFakeNode()
		fail := &raftnode.Error{Code: code, Detail: "what is wrong", Err: errors.New("secret cause")}
		node.do = func(context.Context, lease.Command) (locks.TimedResult, error) { return locks.TimedResult{}, fail }
		resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest("POST", "/v1/locks/a", ""))
		d := decodeProblem(t, resp)
		want := 503
		switch code {
		case raftnode.CodeOverloaded:
			want = 429
		case raftnode.CodeOutcomeUnknown:
			want = 504
			if d.Lease != string(lease.LeaseOf(node.lastCommand(t))) || d.Lease == "" {
				t.Errorf("outcome_unknown does not say with which lease to repeat: %+v", d)
			}
		}
		if resp.StatusCode != want || d.Detail != "what is wrong" || !d.Retryable {
			t.Errorf("%s: %d %+v", code, resp.StatusCode, d)
		}
		if (resp.Header.Get("Retry-After") == "1") != (want != 504) {
			t.Errorf("%s: Retry-After %q", code, resp.Header.Get("Retry-After"))
		}
		if want != 504 && d.Lease != "" {
			t.Errorf("%s names a lease", code)
		}
	}
}

// Whatever fails after a command has been submitted, the response must not claim that nothing happened.
func TestProblem_FailureAfterPropose_IsOutcomeUnknown(t *testing.T) {
	for name, do := range map[string]func() (locks.TimedResult, error){
		"an error of no known kind": func() (locks.TimedResult, error) { return locks.TimedResult{}, errors.New("disk on fire") },
		"an error of no known code": func() (locks.TimedResult, error) { return locks.TimedResult{}, &raftnode.Error{Code: "new_code"} },
		"a passed deadline":         func() (locks.TimedResult, error) { return locks.TimedResult{}, context.DeadlineExceeded },
		"a rejection with an unknown code": func() (locks.TimedResult, error) {
			return locks.TimedResult{Result: lease.Result{Code: "new_code"}}, nil
		},
		"a panic": func() (locks.TimedResult, error) { panic("oh no") },
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			node := newFakeNode()
			node.do = func(context.Context, lease.Command) (locks.TimedResult, error) { return do() }
			h := httpapi.New(httpapi.Config{Node: node, Logger: slog.New(slog.NewTextHandler(&log, nil))}).Handler()
			resp := doRequest(t, h, formRequest("DELETE", "/v1/locks/a", "lease="+clientLeaseID))
			if d := decodeProblem(t, resp); resp.StatusCode != 504 || d.Code != "outcome_unknown" || d.Lease != clientLeaseID {
				t.Errorf("%d %+v", resp.StatusCode, d)
			}
			if log.Len() == 0 {
				t.Error("nothing is logged")
			}
			if strings.Contains(log.String(), clientLeaseID) {
				t.Errorf("the log has the lease ID: %s", &log)
			}
		})
	}
}

func TestProblem_FailedRead_IsNotOutcomeUnknown(t *testing.T) {
	for name, tc := range map[string]struct {
		fail   func() error
		status int
		code   string
	}{
		"panic":    {func() error { panic("oh no") }, 500, "internal"},
		"unknown":  {func() error { return errors.New("x") }, 500, "internal"},
		"deadline": {func() error { return context.DeadlineExceeded }, 503, "no_quorum"},
		"code":     {func() error { return &raftnode.Error{Code: raftnode.CodeNoQuorum} }, 503, "no_quorum"},
		"empty":    {func() error { return nil }, 500, "internal"},
	} {
		node := newFakeNode()
		node.query = func(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
			return lease.QueryResult{}, locks.ReadInfo{}, tc.fail()
		}
		resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest("GET", "/v1/locks/a", ""))
		if d := decodeProblem(t, resp); resp.StatusCode != tc.status || d.Code != tc.code {
			t.Errorf("%s: %d %+v", name, resp.StatusCode, d)
		}
	}
}

func TestRetryAfter_IsWholeSecondsWithinBounds(t *testing.T) {
	for after, want := range map[time.Duration]int{0: 1, 1: 1, time.Second: 1, 1001 * time.Millisecond: 2, time.Hour: 15} {
		node := newFakeNode()
		node.acquire = func(context.Context, *lease.Acquire, time.Duration) (locks.TimedResult, error) {
			return locks.TimedResult{Result: lease.Result{
				Code:      lease.WaitTimeout,
				Rejection: lease.Rejection{RetryAfter: after},
			}}, nil
		}
		resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest("POST", "/v1/locks/a", "wait=1s"))
		if got := resp.Header.Get("Retry-After"); got != strconv.Itoa(want) {
			t.Errorf("%v: %q", after, got)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
	}
}
