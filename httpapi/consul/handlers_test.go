package consul

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

const sessionID1 = "0a0a0a0a-0000-4000-8000-000000000000"

// fakeSidecar responds to queries as the test configures it to, and accepts every command by default.
type fakeSidecar struct {
	Backend    // nil, because no test needs the other methods
	query      func(context.Context) (lease.QueryResult, error)
	clock      atomic.Int64
	start      time.Time // when the clock started; zero if it stands still
	commands   []lease.Command
	disconnect context.CancelFunc // disconnects the client during a command
	cause      error              // the cancellation cause that the command then saw
	rejectCode lease.Code         // returned for every command
}

func (s *fakeSidecar) Do(ctx context.Context, c lease.Command) (locks.TimedResult, error) {
	s.disconnect()
	<-ctx.Done()
	s.cause = context.Cause(ctx)
	s.commands = append(s.commands, c)
	if s.rejectCode != lease.OK {
		rejected := lease.Result{Code: s.rejectCode}
		return locks.TimedResult{Result: rejected}, &Error{Result: rejected}
	}
	return locks.TimedResult{Result: lease.Result{ClaimValue: c.ClaimValue}, ValidFor: 24 * time.Second}, nil
}

func (s *fakeSidecar) Query(ctx context.Context, _ lease.Query, _ locks.Consistency) (lease.QueryResult,
	locks.ReadInfo, error) {
	info := locks.ReadInfo{SentAt: s.SinceBoot()}
	answer, err := s.query(ctx)
	return answer, info, err
}

func (s *fakeSidecar) SinceBoot() time.Duration {
	if s.start.IsZero() {
		return time.Duration(s.clock.Load())
	}
	return time.Since(s.start)
}

func (s *fakeSidecar) ShutdownCh() <-chan struct{} { return nil }
func (s *fakeSidecar) AdmitBlockingQuery() (context.Context, func(), error) {
	return context.Background(), func() {}, nil
}

// newRequest returns a request for the key app/lock or for the session.
func (s *fakeSidecar) newRequest(method, query string) *RequestContext {
	ctx, disconnect := context.WithCancel(context.Background())
	s.disconnect = disconnect
	return &RequestContext{Backend: s, Request: httptest.NewRequestWithContext(ctx, method, "/?"+query, nil),
		KVKey: "app/lock", SessionID: sessionID1, APIKey: keys.Unrestricted}
}

// withSession returns a sidecar with one live session that holds the given locks.
func withSession(held ...string) *fakeSidecar { return withSessionOf(keys.Unrestricted, held...) }

// withSessionOf is like withSession, but the session was created with the given API key.
func withSessionOf(k *keys.Key, held ...string) *fakeSidecar {
	stored := Session{ID: sessionID1, Node: "web-0", LockDelay: 15 * time.Second}
	found := &lease.Result{RemainingTTL: 25 * time.Second, Metadata: stored.ToLeaseMetadata(k)}
	for _, name := range held {
		found.Claims = append(found.Claims, lease.Claim{Kind: lease.KindLock, Name: name, Token: 17})
	}
	return &fakeSidecar{query: func(context.Context) (lease.QueryResult, error) {
		return lease.QueryResult{Lease: found}, nil
	}}
}

func TestAcquireKey_CallerDisconnects_KeepsGrant(t *testing.T) {
	s := withSession()
	answer, err := HandleKV(s.newRequest("PUT", "acquire="+sessionID1))
	if err != nil || answer.Body != true || s.cause != locks.ErrRetryableCancel || len(s.commands) != 1 {
		t.Fatalf("%+v, %v after %+v; command's cancellation cause = %v", answer, err, s.commands, s.cause)
	}
	c := s.commands[0]
	if c.Name != "app/lock" || c.Lease != "sl_consul-"+sessionID1 || c.SpecifiedFields != lease.FieldLease ||
		c.HolderLimit != 1 || c.Wait || !strings.HasPrefix(c.ClaimValue, sessionID1) {
		t.Errorf("%+v", c)
	}
}

func TestAcquireKey_SessionIsFull_IsInvalid(t *testing.T) {
	s := withSession()
	s.rejectCode = lease.LeaseMismatch
	_, err := HandleKV(s.newRequest("PUT", "acquire="+sessionID1))
	rejected, ok := errors.AsType[*Error](err)
	if !ok || rejected.Code != lease.InvalidRequest || !strings.Contains(rejected.Text, "256 locks") {
		t.Error(err)
	}
}

// The caller may lock again with its session.
func TestReleaseKey_CallerDisconnects_IsAbandoned(t *testing.T) {
	s := withSession("app/lock")
	_, err := HandleKV(s.newRequest("PUT", "release="+sessionID1))
	if err != nil || s.cause != context.Canceled || s.commands[0].Op != lease.OpRelease || s.commands[0].Token != 17 {
		t.Errorf("%+v, %v; command's cancellation cause = %v", s.commands, err, s.cause)
	}
}

// This test looks for a window in which another acquire by the session would be released without its lock-delay.
func TestDestroySession_HeldLocks_LockDelayStartsAtomically(t *testing.T) {
	for _, held := range [][]string{nil, {"a", "b"}} {
		s := withSession(held...)
		_, err := DestroySession(s.newRequest("PUT", ""))
		if err != nil || len(s.commands) != 1 || s.commands[0].Op != lease.OpRevokeLease || !s.commands[0].ForceRelease {
			t.Errorf("%+v, %v", s.commands, err)
		}
	}
}

// All keys in this test cover the requested lock.
func TestSession_OtherAPIKey_CannotUseIt(t *testing.T) {
	key := func(name string, prefixes ...string) *keys.Key {
		k := keys.NewReadOnlyKey(prefixes)
		k.Name = name
		return k
	}
	creator := key("app", "app", "shared")
	for _, c := range []struct {
		creator, caller *keys.Key
		allowed         bool
	}{
		{creator, creator, true},
		{creator, key("app", "app"), true},                // its prefixes were changed
		{creator, key("app-next", "app", "shared"), true}, // it replaces the creator
		{creator, key("admin"), true},
		{creator, key("web", "app", "web"), false},
		{key("admin"), creator, false},
		{keys.Unrestricted, creator, true}, // API keys were added later
	} {
		for what, do := range map[string]func(*RequestContext) (*Response, error){
			"": RenewSession, "end": DestroySession,
			"acquire=" + sessionID1: HandleKV, "release=" + sessionID1: HandleKV,
		} {
			s := withSessionOf(c.creator, "app/lock", "elsewhere")
			call := s.newRequest("PUT", what)
			call.APIKey = c.caller
			if _, err := do(call); (err == nil) != c.allowed || (len(s.commands) > 0) != c.allowed {
				t.Errorf("%s uses a session of %s (%q): %v after %d commands", c.caller.Name, c.creator.Name,
					what, err, len(s.commands))
			}
		}
	}
}

func TestDeleteKey_WithoutAdmin_NamesUsableSession(t *testing.T) {
	creator, other, admin := keys.NewReadOnlyKey([]string{"app"}), keys.NewReadOnlyKey([]string{"app", "web"}), keys.NewReadOnlyKey([]string{"a"})
	creator.Name, other.Name, admin.Name, admin.Verbs = "app", "web", "admin", keys.Admin
	for _, c := range []struct {
		caller *keys.Key
		want   []lease.ID // leases of the submitted commands
	}{{creator, []lease.ID{lease.ConsulSessionIDPrefix + sessionID1}}, {other, nil}, {admin, []lease.ID{""}}} {
		s := withSessionOf(creator, "app/lock")
		session, grant := s.query, HolderInfo{Session: sessionID1, LockDelay: MinLockDelay}
		s.query = func(ctx context.Context) (lease.QueryResult, error) {
			answer, err := session(ctx)
			answer.Resource = &lease.ResourceInfo{Holders: []lease.Holder{{Token: 17, ClaimValue: grant.Encode(), ExpiresIn: time.Minute}}}
			return answer, err
		}
		call := s.newRequest("DELETE", "")
		call.APIKey = c.caller
		_, err := HandleKV(call)
		var got []lease.ID
		for _, sent := range s.commands {
			got = append(got, sent.Lease)
		}
		if !slices.Equal(got, c.want) || (err == nil) != (c.want != nil) {
			t.Errorf("%s: leases %q, %v", c.caller.Name, got, err)
		}
	}
}

func TestGetKey_ResponseAfterExpiry_ShowsNoHolder(t *testing.T) {
	grant := HolderInfo{Session: sessionID1, LockDelay: MinLockDelay}
	holder := lease.Holder{Token: 17, ClaimValue: grant.Encode(), ExpiresIn: MinLockDelay + time.Second}
	for late, held := range map[time.Duration]bool{100 * time.Millisecond: true, 2 * time.Second: false} {
		s := new(fakeSidecar)
		s.query = func(context.Context) (lease.QueryResult, error) {
			s.clock.Add(int64(late))
			return lease.QueryResult{Resource: &lease.ResourceInfo{Index: 900, Holders: []lease.Holder{holder}}}, nil
		}
		if answer, err := HandleKV(s.newRequest("GET", "")); err != nil || (answer.Body != nil) != held {
			t.Errorf("read with a latency of %v: got %+v, %v", late, answer, err)
		}
	}
}

func TestGetKey_MachineSuspended_RespondsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(fakeSidecar)
		s.query = func(ctx context.Context) (lease.QueryResult, error) {
			s.clock.Add(int64(time.Hour))
			<-ctx.Done() // the cluster is unreachable
			return lease.QueryResult{}, ctx.Err()
		}
		began := time.Now()
		answer, err := HandleKV(s.newRequest("GET", ""))
		if after := time.Since(began); !errors.Is(err, errReadUnconfirmed) || after > time.Second {
			t.Errorf("%+v, %v after %v", answer, err, after)
		}
	})
}

// The session in this test can live for 10 s.
func TestGetSession_WithIndex_BlocksUntilInvalidated(t *testing.T) {
	for name, c := range map[string]struct {
		query string
		ends  func(context.Context) error // the cluster's response after 4 s; nil if the session is alive
		after time.Duration
		alive bool
	}{
		"no index":        {"", nil, 0, true},
		"other index":     {"index=7&wait=5s", nil, 0, true},
		"nothing happens": {"index=1&wait=5s", nil, 5 * time.Second, true},
		"destroyed":       {"index=1&wait=8s", func(context.Context) error { return nil }, 4 * time.Second, false},
		"expires":         {"index=1", nil, 10 * time.Second, false},
		"ended before":    {"index=2&wait=5s", nil, 0, true},
		"no quorum":       {"index=1", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, 11 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := withSession()
			s.start = time.Now()
			alive, asked := s.query, 0
			s.query = func(ctx context.Context) (lease.QueryResult, error) {
				asked++
				if c.ends != nil && s.SinceBoot() >= 4*time.Second {
					return lease.QueryResult{}, c.ends(ctx)
				}
				answer, err := alive(ctx)
				info := *answer.Lease
				info.RemainingTTL = 25050*time.Millisecond - s.SinceBoot()
				return lease.QueryResult{Lease: &info}, err
			}
			answer, err := GetSession(s.newRequest("GET", c.query))
			if name == "no quorum" {
				if took := s.SinceBoot().Round(time.Second); !errors.Is(err, errReadUnconfirmed) || took != c.after {
					t.Errorf("%s: %+v, %v after %v", name, answer, err, took)
				}
				return
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			list := answer.Body.([]Session)
			if took := s.SinceBoot().Round(time.Second); took != c.after || len(list) == 1 != c.alive || asked > 15 ||
				answer.Index != map[bool]uint64{true: activeSessionIndex, false: invalidatedSessionIndex}[c.alive] {
				t.Errorf("%s: %+v after %v and %d questions", name, answer, took, asked)
			}
		})
	}
}
