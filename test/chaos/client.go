package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
)

// Answer is the response to one request, or the error that prevented a response.
type Answer struct {
	Status int // 0 if there was no response; see Err
	Header http.Header
	Body   Body
	Raw    string
	Err    error

	Sent, Got time.Time // local monotonic times
	request   string    // human-readable description of the request
}

// Body is the union of the response fields that tests inspect.
type Body struct {
	Name, State, Lease, Owner, Value, Code, Reason, Title string

	Token    uint64
	Limit    *int
	TTL      int64 `json:"ttl_ms"`
	ValidFor int64 `json:"valid_for_ms"`
	Position int
	Current  bool
	Index    uint64
	Queued   int `json:"queue_length"`
	Holders  []api.Holder
	Queue    []api.Waiter
	Leader   *api.Leader
	Locks    []api.HeldClaim

	FreeIn                 int64 `json:"free_in_ms"`
	Leading                bool
	Candidates             []api.Candidate
	Events, AbnormalEvents []api.HistoryEvent

	ID         string
	Term       uint64
	Tolerance  int            `json:"failure_tolerance"`
	Level      int            `json:"feature_level"`
	Applied    uint64         `json:"applied_index"`
	RaftLeader *api.MemberRef `json:"raft_leader"`
	Members    []api.Member
}

// Index returns the Sidelock-Index header, or 0 if there is none.
func (a Answer) Index() uint64 {
	n, _ := strconv.ParseUint(a.Header.Get("Sidelock-Index"), 10, 64)
	return n
}

func (a Answer) String() string {
	if a.Err != nil {
		return fmt.Sprintf("%s: %v", a.request, a.Err)
	}
	return fmt.Sprintf("%s: %d %s", a.request, a.Status, strings.TrimSpace(a.Raw))
}

func (a Answer) statusError() error {
	if a.Status == http.StatusOK {
		return nil
	}
	return fmt.Errorf("%s", a)
}

// Get, Head, Post, Put and Delete send a request to the node. pairs are the names and values of
// parameters. Get and Head send them in the query string, the others in a form.
func (n *Node) Get(path string, pairs ...string) Answer    { return n.doRequest("GET", path, pairs) }
func (n *Node) Head(path string, pairs ...string) Answer   { return n.doRequest("HEAD", path, pairs) }
func (n *Node) Post(path string, pairs ...string) Answer   { return n.doRequest("POST", path, pairs) }
func (n *Node) Put(path string, pairs ...string) Answer    { return n.doRequest("PUT", path, pairs) }
func (n *Node) Delete(path string, pairs ...string) Answer { return n.doRequest("DELETE", path, pairs) }

func (n *Node) doRequest(method, path string, pairs []string) Answer {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return n.Ask(ctx, method, path, pairs...)
}

func (n *Node) probe(path string) Answer {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	return n.Ask(ctx, "GET", path)
}

// Ask sends one request and reads the entire response. For streams, use Hold, Events or Open.
func (n *Node) Ask(ctx context.Context, method, path string, pairs ...string) Answer {
	a := Answer{request: fmt.Sprintf("%s %s %v via %s", method, path, pairs, n.Name)}
	req, err := newRequest(ctx, method, "http://"+n.API, path, pairs)
	if err != nil {
		a.Err = err
		return a
	}
	a.do(newValidatingClient(n.t), req)
	return a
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

func (a *Answer) do(client *http.Client, req *http.Request) {
	a.Sent = time.Now()
	defer func() { a.Got = time.Now() }()
	resp, err := client.Do(req)
	if err != nil {
		a.Err = err
		return
	}
	a.readResponse(resp)
}

// readResponse reads the entire response into a.
func (a *Answer) readResponse(resp *http.Response) {
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		a.Err = err
		return
	}
	a.Status, a.Header, a.Raw = resp.StatusCode, resp.Header, string(raw)
	if len(raw) > 0 && strings.Contains(resp.Header.Get("Content-Type"), "json") {
		a.Err = json.NewDecoder(bytes.NewReader(raw)).Decode(&a.Body)
	}
}

// AskOnceSent sends a request, returns as soon as it has been written, and delivers the response on the returned
// channel. Tests use it to leave a request in the socket buffer of a paused process.
func (n *Node) AskOnceSent(method, path string, pairs ...string) <-chan Answer {
	n.t.Helper()
	return n.AskUntil(context.Background(), method, path, pairs...)
}

// AskUntil is like AskOnceSent, but the client disconnects when ctx is done.
func (n *Node) AskUntil(ctx context.Context, method, path string, pairs ...string) <-chan Answer {
	n.t.Helper()
	result, sent := make(chan Answer, 1), make(chan struct{}, 1)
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
		result <- n.Ask(traced, method, path, pairs...)
	}()
	select {
	case <-sent:
	case <-time.After(requestTimeout):
		n.t.Fatalf("%s %s could not be sent to %s", method, path, n.Name)
	}
	return result
}

// Want fails the test unless the response has the given status and, if one is given, error code.
func (a Answer) Want(n interface {
	Helper()
	Fatalf(string, ...any)
}, status int, code ...string) Answer {
	n.Helper()
	if a.Err != nil || a.Status != status || len(code) > 0 && a.Body.Code != code[0] {
		n.Fatalf("%s\nwant %d %v", a, status, code)
	}
	return a
}
