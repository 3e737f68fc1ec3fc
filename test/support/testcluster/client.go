package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	requestTimeout       = testenv.Timeout // default timeout of a request
	pausedRequestTimeout = 2 * time.Second // timeout of a poll of a paused process
	maxResponseBytes     = 16 << 20        // maximum size of a response body
)

// Response is the response to one request, or the error that prevented a response.
type Response struct {
	Status  int // 0 if there was no response; see Err
	Header  http.Header
	Body    Body
	RawBody string
	Err     error

	SentAt, ReceivedAt time.Time // local monotonic times
	description        string    // human-readable description of the request

	resend func(lease string) Response // sends the request again; may be nil
}

// Body is the union of the response fields that tests inspect.
type Body struct {
	Name, State, Lease, Owner, Value, Code, Reason, Title string

	Token       uint64
	Limit       *int
	TTL         int64 `json:"ttl_ms"`
	AtMs        int64 `json:"at_ms"`
	ValidFor    int64 `json:"valid_for_ms"`
	Position    int
	Current     bool
	Index       uint64
	QueueLength int `json:"queue_length"`
	Holders     []api.Holder
	Queue       []api.Waiter
	Leader      *api.Leader
	Locks       []api.HeldClaim

	FreeIn         int64 `json:"free_in_ms"`
	Leading        bool
	Standbys       []api.Standby
	Events         []api.HistoryEvent
	AbnormalEvents []api.HistoryEvent `json:"abnormal_events"`

	ID               string
	Term             uint64
	FailureTolerance int            `json:"failure_tolerance"`
	FeatureLevel     int            `json:"feature_level"`
	AppliedIndex     uint64         `json:"applied_index"`
	RaftLeader       *api.MemberRef `json:"raft_leader"`
	Members          []api.Member
}

// Index returns the Sidelock-Index header, or 0 if there is none.
func (r Response) Index() uint64 {
	n, _ := strconv.ParseUint(r.Header.Get("Sidelock-Index"), 10, 64)
	return n
}

// SafeDeadline returns the time until which the response guarantees the lock. It is the same formula as in
// [Frame.SafeDeadline].
func (r Response) SafeDeadline() time.Time {
	return r.SentAt.Add(time.Duration(r.Body.AtMs+r.Body.ValidFor) * time.Millisecond)
}

func (r Response) String() string {
	if r.Err != nil {
		return fmt.Sprintf("%s: %v", r.description, r.Err)
	}
	return fmt.Sprintf("%s: %d %s", r.description, r.Status, strings.TrimSpace(r.RawBody))
}

func (r Response) statusError() error {
	if r.Status == http.StatusOK {
		return nil
	}
	return fmt.Errorf("%s", r)
}

// Get, Head, Post, Put and Delete send a request to the node. pairs are the names and values of
// parameters. Get and Head send them in the query string, the others in a form.
func (n *Node) Get(path string, pairs ...string) Response { return n.doWithTimeout("GET", path, pairs) }
func (n *Node) Head(path string, pairs ...string) Response {
	return n.doWithTimeout("HEAD", path, pairs)
}
func (n *Node) Post(path string, pairs ...string) Response {
	return n.doWithTimeout("POST", path, pairs)
}
func (n *Node) Put(path string, pairs ...string) Response { return n.doWithTimeout("PUT", path, pairs) }
func (n *Node) Delete(path string, pairs ...string) Response {
	return n.doWithTimeout("DELETE", path, pairs)
}

func (n *Node) doWithTimeout(method, path string, pairs []string) Response {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return n.Do(ctx, method, path, pairs...)
}

// pollGet is like Get, but does not wait long for a node that is paused.
func (n *Node) pollGet(path string) Response {
	if n.RunningUnpaused() {
		return n.Get(path)
	}
	ctx, cancel := context.WithTimeout(context.Background(), pausedRequestTimeout)
	defer cancel()
	return n.Do(ctx, "GET", path)
}

// Do sends one request and reads the entire response. For streams, use [Node.Hold] or [Node.OpenStream].
func (n *Node) Do(ctx context.Context, method, path string, pairs ...string) Response {
	a := Response{description: fmt.Sprintf("%s %s %v via %s", method, path, pairs, n.Name)}
	req, err := newRequest(ctx, method, "http://"+n.API, path, pairs)
	if err != nil {
		a.Err = err
		return a
	}
	a.roundTrip(newValidatingClient(n.t), req)
	a.resend = func(lease string) Response { return n.doWithTimeout(method, path, withLease(method, pairs, lease)) }
	return a
}

// withLease returns the parameters for a retry of a request. If the sidecar chose the lease ID of an acquire request
// whose outcome is unknown, the retry has to name that lease.
func withLease(method string, pairs []string, lease string) []string {
	if method != "POST" || lease == "" || slices.Contains(pairs, "lease") {
		return pairs
	}
	return slices.Concat(pairs, []string{"lease", lease})
}

// newRequest returns a request that carries its parameters in the query string (GET, HEAD) or in a form.
func newRequest(ctx context.Context, method, base, path string, pairs []string) (*http.Request, error) {
	form := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	target, body := base+path, form.Encode()
	if query := method == "GET" || method == "HEAD"; query && body != "" {
		target, body = target+"?"+body, ""
	}
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err == nil && body != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return req, err
}

func (r *Response) roundTrip(client *http.Client, req *http.Request) {
	r.SentAt = time.Now()
	defer func() { r.ReceivedAt = time.Now() }()
	resp, err := client.Do(req)
	if err != nil {
		r.Err = err
		return
	}
	r.readResponse(resp)
}

// readResponse reads all of resp and stores the result in the receiver.
func (r *Response) readResponse(resp *http.Response) {
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		r.Err = err
		return
	}
	r.Status = resp.StatusCode
	r.Header = resp.Header
	r.RawBody = string(raw)
	if len(raw) > 0 && strings.Contains(resp.Header.Get("Content-Type"), "json") {
		r.Err = json.NewDecoder(bytes.NewReader(raw)).Decode(&r.Body)
	}
}

// DoAsync sends a request, returns as soon as it has been written, and delivers the response on the returned
// channel. Tests use it to leave a request in the socket buffer of a paused process.
func (n *Node) DoAsync(method, path string, pairs ...string) <-chan Response {
	n.t.Helper()
	return n.DoAsyncContext(context.Background(), method, path, pairs...)
}

// DoAsyncContext is like DoAsync, but the client disconnects when ctx is done.
func (n *Node) DoAsyncContext(ctx context.Context, method, path string, pairs ...string) <-chan Response {
	n.t.Helper()
	result := make(chan Response, 1)
	sent := make(chan struct{}, 1)
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) {
			select {
			case sent <- struct{}{}:
			default:
			}
		},
	})
	go func() {
		traced, cancel := context.WithTimeout(traced, requestTimeout)
		defer cancel()
		result <- n.Do(traced, method, path, pairs...)
	}()
	select {
	case <-sent:
	case <-time.After(requestTimeout):
		n.t.Fatalf("%s %s could not be sent to %s", method, path, n.Name)
	}
	return result
}

// Want fails the test unless the response has the given status. If an error code is given, the response must have that
// code too.
//
// A sidecar hides an election from its clients, but an election on a busy machine can outlast a request. Unless such a
// failure is wanted or -timing is set, Want retries the request as a client would, and returns the last response.
func (r Response) Want(n interface {
	Helper()
	Fatalf(string, ...any)
}, status int, code ...string) Response {
	n.Helper()
	maybeApplied := false
	resend := r.resend
	for retry := newRetrier(); status < 500 && resend != nil && retry.next(r); {
		maybeApplied = maybeApplied || r.Status == http.StatusGatewayTimeout
		r = resend(retry.lease)
	}
	alreadyCreated := maybeApplied && status == http.StatusCreated && r.Status == http.StatusOK
	if r.Err != nil || r.Status != status && !alreadyCreated || len(code) > 0 && r.Body.Code != code[0] {
		n.Fatalf("%s\nwant %d %v", r, status, code)
	}
	return r
}

// sidecarRetryTimeout is how long a sidecar tries to reach a Raft leader before it fails a request.
const sidecarRetryTimeout = 5 * time.Second

// retrier decides whether to retry a request, and with which lease.
type retrier struct {
	deadline time.Time
	lease    string // lease of the attempt whose outcome is unknown, if any
}

func newRetrier() *retrier { return &retrier{deadline: time.Now().Add(testenv.Timeout)} }

// next reports whether to send the original request again, with r.lease, after the given response.
//
// A request is retried if the sidecar waited in vain for a Raft leader. A sidecar that gives up early has a bug, which a
// retry must not hide.
func (r *retrier) next(resp Response) bool {
	if testenv.Timing() || time.Now().After(r.deadline) {
		return false
	}
	switch resp.Body.Code {
	case api.CodeNoLeader, api.CodeNoQuorum, api.CodeOutcomeUnknown:
		r.lease = cmp.Or(resp.Body.Lease, r.lease)
		return resp.ReceivedAt.Sub(resp.SentAt) >= sidecarRetryTimeout
	case api.CodeLeaseEnded: // a retry cannot create a lease with a generated ID, so start over without one
		startOver := r.lease != ""
		r.lease = ""
		return startOver
	}
	return false
}
