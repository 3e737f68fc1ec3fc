package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/fakesidecar"
)

// runWithResponse runs f while the sidecar sends one response.
func runWithResponse[T any](s *fakeSidecar, what, answer string, f func() (T, error), header ...string) (T, *fakesidecar.Request) {
	s.T.Helper()
	done := make(chan struct{})
	var got T
	var err error
	go func() { defer close(done); got, err = f() }()
	c := s.Expect(what)
	c.Respond(200, answer, header...)
	<-done
	if err != nil {
		s.T.Fatal(err)
	}
	return got, c
}

func wantEqual(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

const freeLockJSON = `{"name":"nightly","state":"free","limit":null,"holders":[],"queue":[],"index":7}`

// getLock reads the state of a lock, as package admin does.
func getLock(ctx context.Context, c *Client, name string) (*api.Lock, error) {
	l := new(api.Lock)
	return l, c.Do(ctx, http.MethodGet, "/v1/locks/"+name, nil, l)
}

func TestGetElection_Leader_HasValue(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		got, c := runWithResponse(s, "GET /v1/elections/scheduler", electionJSON(5, "web-1"),
			func() (*ElectionState, error) { return s.newClient().GetElection(background, "scheduler") })
		if len(c.Query) > 0 {
			t.Errorf("asked with %v", c.Query)
		}
		wantEqual(t, got, &ElectionState{Name: "scheduler", Value: "v", Leader: &Holder{Owner: "web-1", Token: 5,
			HeldFor: time.Millisecond, ExpiresIn: 2 * time.Millisecond, Metadata: map[string]string{}}})
	})
}

func TestGetElection_TruncatedCandidates_CountsAll(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		got, _ := runWithResponse(s, "GET /v1/elections/scheduler",
			`{"name":"scheduler","leader":null,"standbys":[{"owner":"web-2"}],"standby_count":1500,"index":5}`,
			func() (*ElectionState, error) { return s.newClient().GetElection(background, "scheduler") })
		wantEqual(t, got, &ElectionState{Name: "scheduler", Standbys: 1500})
	})
}

func TestDo_LeaseParameter_IsNotInURL(t *testing.T) {
	for method, inQuery := range map[string]bool{http.MethodGet: true, http.MethodDelete: true, http.MethodPost: false} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			parameters := url.Values{"lease": {"secret"}, "token": {"7"}}
			got, c := runWithResponse(s, method+" /v1/locks/nightly", `{"a": 1}`, func() (raw json.RawMessage, err error) {
				err = s.newClient().Do(background, method, "/v1/locks/nightly", parameters, &raw)
				return raw, err
			})
			if c.Lease != "secret" || c.Query.Has("lease") || c.Query.Has("token") != inQuery || c.Form.Has("token") == inQuery ||
				parameters.Get("lease") == "" {
				t.Errorf("%s: asked with the lease %q, %v and %v", method, c.Lease, c.Query, c.Form)
			}
			if string(got) != `{"a": 1}` {
				t.Errorf("%s", got)
			}
		})
	}
}

func TestDo_PathWithQuery_IsRejected(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		for _, path := range []string{"v1", "/v1?x", "/v1#x", ""} {
			if err := s.newClient().Do(background, http.MethodGet, path, nil, new(any)); !errors.Is(err, ErrInvalid) {
				t.Errorf("%q: %v", path, err)
			}
		}
		s.ExpectNoRequest()
	})
}

func TestDo_Error_OmitsLeaseID(t *testing.T) {
	c, err := New("unix:///nonexistent/sidelock.sock", WithRetryTimeout(0))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/v1/leases/secret", "v1/leases/secret", "/v1/leases/secret\n", "/v1/locks/a?lease=secret"} {
		if err := c.Do(t.Context(), http.MethodPut, path, nil, new(any)); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", path, err)
		}
	}
}

// chanWriter is an io.Writer that sends each write on a channel.
type chanWriter chan string

func (w chanWriter) Write(b []byte) (int, error) { w <- string(b); return len(b), nil }

func TestDo_Writer_GetsStreamAsItArrives(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		got, done := make(chanWriter, 1), make(chan error, 1)
		go func() { done <- s.newClient().Do(background, http.MethodGet, "/v1/events", nil, got) }()
		s.Expect("GET /v1/events").Reject(503, "no_leader")
		stream := s.Expect("GET /v1/events")
		for _, line := range []string{"1\n", "2\n"} {
			stream.Send(line)
			if text := <-got; text != line {
				t.Errorf("got %q, want %q", text, line)
			}
		}
		stream.Abort()
		if err := <-done; !errors.Is(err, ErrUnavailable) {
			t.Errorf("a stream that broke: %v", err)
		}
		s.ExpectNoRequest()
	})
}

func TestDo_WriterFails_ClosesStreamImmediately(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		r, w := io.Pipe()
		done := make(chan error, 1)
		go func() { done <- s.newClient().Do(background, http.MethodPost, "/v1/locks/a/hold", nil, w) }()
		stream := s.Expect("POST /v1/locks/a/hold")
		stream.Send("1\n")
		synctest.Wait()
		_ = r.Close()
		if err := <-done; !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("got %v, want the writer's error", err)
		}
		synctest.Wait()
		if stream.HTTPRequest.Context().Err() == nil {
			t.Error("the stream is still open")
		}
	})
}

func TestResponse_MissingFields_IsRejected(t *testing.T) {
	for _, answer := range []string{`{}`, `null`, `[]`, `{"status":"ok"}`,
		`{"name":"nightly","index":-1}`, `{"name":"nightly","index":7,"holders":[{"held_ms":-5}]}`, `{"name":"nightly","index":7} x`, ``} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			done := make(chan error, 1)
			go func() { _, err := getLock(background, s.newClient(), "nightly"); done <- err }()
			s.Expect("GET /v1/locks/nightly").Respond(200, answer)
			if err := <-done; !errors.Is(err, ErrUnexpectedResponse) {
				t.Errorf("%s: %v", answer, err)
			}
			s.ExpectNoRequest()
		})
	}
}

func TestResponse_WrongContentType_IsRejected(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		done := make(chan error, 1)
		go func() { _, err := getLock(background, s.newClient(), "nightly"); done <- err }()
		s.Expect("GET /v1/locks/nightly").Respond(200, freeLockJSON, "Content-Type", "text/html")
		if err := <-done; !errors.Is(err, ErrUnexpectedResponse) {
			t.Errorf("%v", err)
		}
	})
}

func TestDo_RetriedAcquire_WaitsOnlyForRemainingTime(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		done := make(chan error, 1)
		go func() {
			parameters := url.Values{"wait": {"3s"}, "lease": {newLeaseID()}}
			done <- s.newClient().Do(background, http.MethodPost, "/v1/locks/nightly", parameters, new(any))
		}()
		r := s.Expect("POST /v1/locks/nightly")
		for _, limit := range []time.Duration{time.Second, time.Millisecond} {
			time.Sleep(2 * time.Second)
			r.Abort()
			r = s.Expect("POST /v1/locks/nightly")
			if wait, _ := time.ParseDuration(r.Form.Get("wait")); wait <= 0 || wait > limit {
				t.Errorf("the retry waits for %v, want a positive time of at most %v", wait, limit)
			}
		}
		r.RespondGranted(201, 7)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
