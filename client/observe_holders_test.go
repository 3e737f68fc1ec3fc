package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const getMembers = "GET /v1/locks/members"

// holdersJSON returns a lock that has one holder for each token.
func holdersJSON(index int, tokens ...int) string {
	var holders []string
	for _, token := range tokens {
		holders = append(holders, fmt.Sprintf(`{"owner":"web-%d","token":%d}`, token, token))
	}
	return fmt.Sprintf(`{"name":"members","holders":[%s],"index":%d}`, strings.Join(holders, ","), index)
}

// startHoldersObserver runs ObserveHolders in the background. The function want checks what it has yielded since the
// previous call.
func startHoldersObserver(t *testing.T, c *Client) (want func(string), stop func()) {
	ctx, cancel := context.WithCancel(background)
	seen := make(chan string, 100)
	go func() {
		for holders, err := range c.ObserveHolders(ctx, "members") {
			var owners []string
			for _, h := range holders {
				owners = append(owners, h.Owner)
			}
			switch {
			case errors.Is(err, ErrUnavailable):
				seen <- "unavailable"
			case err != nil:
				seen <- "error"
			default:
				seen <- fmt.Sprint(owners)
			}
		}
		seen <- "end"
	}()
	return func(want string) {
		t.Helper()
		synctest.Wait()
		var got []string
		for len(seen) > 0 {
			got = append(got, <-seen)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("yielded %q, want %q", got, want)
		}
	}, cancel
}

func TestObserveHolders_YieldsOnlyChangesToHolders(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		want, stop := startHoldersObserver(t, s.newClient())
		s.Expect(getMembers).Respond(200, holdersJSON(0))
		want("[]")
		poll := s.Expect(getMembers)
		if poll.Query.Get("index") != "0" || poll.Query.Get("wait") != "3s" {
			t.Errorf("the second request has the query %v, want a blocking query", poll.Query)
		}
		poll.Respond(200, holdersJSON(5, 1, 2))
		want("[web-1 web-2]")
		s.Expect(getMembers).Respond(200, holdersJSON(6, 1, 2)) // only the queue has changed
		want("")
		s.Expect(getMembers).Respond(200,
			strings.Replace(holdersJSON(7, 1, 2), `"token":2`, `"token":2,"end_reason":"force_released"`, 1))
		want("[web-1]")
		s.Expect(getMembers).Respond(200, holdersJSON(8, 1)) // the revoked holder has released the lock
		want("")
		s.Expect(getMembers)
		stop()
		want("end")
	})
}

func TestObserveHolders_Outage_YieldsOneErrorThenHolders(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		want, stop := startHoldersObserver(t, s.newClient())
		defer stop()
		for range 2 { // the first outage precedes the first list
			s.Expect(getMembers).Reject(503, "no_leader")
			s.Expect(getMembers).Reject(503, "no_leader")
			want("unavailable")
			retry := s.Expect(getMembers)
			if retry.Query.Has("wait") {
				t.Errorf("the retry blocks: %v", retry.Query)
			}
			retry.Respond(200, holdersJSON(5, 1))
			want("[web-1]")
		}
	})
}

func TestObserveHolders_TruncatedList_YieldsErrorAndContinues(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		want, stop := startHoldersObserver(t, s.newClient())
		defer stop()
		s.Expect(getMembers).Respond(200, holdersJSON(5, 1))
		s.Expect(getMembers).Respond(200, strings.Replace(holdersJSON(6, 1), `"index"`, `"holder_count":2,"index"`, 1))
		s.Expect(getMembers).Respond(200, holdersJSON(7, 1))
		want("[web-1] error [web-1]")
	})
}

func TestObserveHolders_Rejected_YieldsErrorAndStops(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		want, stop := startHoldersObserver(t, s.newClient())
		defer stop()
		s.Expect(getMembers).Reject(503, "no_leader")
		s.Expect(getMembers).Reject(403, "forbidden")
		want("unavailable error end")
	})
}

func TestObserveHolders_BlockingQueriesUnsupported_AvoidsBusyLoop(t *testing.T) {
	for _, rejected := range []bool{false, true} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			_, stop := startHoldersObserver(t, s.newClient())
			defer stop()
			start := time.Now()
			for range 40 {
				if r := s.Expect(getMembers); rejected && r.Query.Has("wait") {
					r.Respond(502, "")
				} else {
					r.Respond(200, holdersJSON(5, 1))
				}
			}
			if elapsed := time.Since(start); elapsed < 10*time.Second {
				t.Errorf("rejected=%v: 40 requests in %s", rejected, elapsed)
			}
		})
	}
}

func TestGetHolders_OmitsRevokedAndRejectsTruncatedList(t *testing.T) {
	for _, tt := range []struct {
		fields  string
		want    int
		wantErr bool
	}{
		{`"holders":[]`, 0, false},
		{`"holders":[{"token":6,"end_reason":"force_released"},{"token":7}]`, 1, false},
		{`"holders":[{"token":7}],"holder_count":2`, 0, true},
	} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			s.Server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"name":"a",%s}`, tt.fields)
			})
			got, err := s.newClient().GetHolders(background, "a")
			if (err != nil) != tt.wantErr || len(got) != tt.want || len(got) > 0 && got[0].Token != 7 {
				t.Errorf("%s: got %+v, %v", tt.fields, got, err)
			}
		})
	}
}
