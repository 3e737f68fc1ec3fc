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

// fakeSidecar answers what a test tells it to, and does every command.
type fakeSidecar struct {
	Sidecar  // nil: no test needs the other methods
	query    func(context.Context) (lease.Answer, error)
	clock    atomic.Int64
	began    time.Time // the clock runs since then; zero: it stands still
	commands []lease.Command
	client   context.CancelFunc // disconnects the client during a command
	cause    error              // of which the command was told then
	refusal  lease.Code         // of every command
}

func (s *fakeSidecar) Do(ctx context.Context, c lease.Command) (locks.Outcome, error) {
	s.client()
	<-ctx.Done()
	s.cause = context.Cause(ctx)
	s.commands = append(s.commands, c)
	if s.refusal != lease.OK {
		refused := lease.Result{Code: s.refusal}
		return locks.Outcome{Result: refused}, &Error{Result: refused}
	}
	return locks.Outcome{Result: lease.Result{Value: c.Value}, ValidFor: 24 * time.Second}, nil
}

func (s *fakeSidecar) Query(ctx context.Context, _ lease.Query, _ locks.Consistency) (lease.Answer,
	locks.ReadInfo, error) {
	info := locks.ReadInfo{Asked: s.Boot()}
	answer, err := s.query(ctx)
	return answer, info, err
}

func (s *fakeSidecar) Boot() time.Duration {
	if s.began.IsZero() {
		return time.Duration(s.clock.Load())
	}
	return time.Since(s.began)
}

func (s *fakeSidecar) Ending() <-chan struct{} { return nil }
func (s *fakeSidecar) Wait() (context.Context, func(), error) {
	return context.Background(), func() {}, nil
}

// call returns a request for the key app/lock or for the session.
func (s *fakeSidecar) call(method, query string) *Call {
	ctx, disconnect := context.WithCancel(context.Background())
	s.client = disconnect
	return &Call{Sidecar: s, Request: httptest.NewRequestWithContext(ctx, method, "/?"+query, nil),
		Key: "app/lock", Session: sessionID1, APIKey: keys.Unrestricted}
}

// withSession returns a sidecar that knows a session, which is alive and holds locks.
func withSession(held ...string) *fakeSidecar { return withSessionOf(keys.Unrestricted, held...) }

// withSessionOf does the same with a session that an API key has made.
func withSessionOf(k *keys.Key, held ...string) *fakeSidecar {
	stored := Session{ID: sessionID1, Node: "web-0", LockDelay: 15 * time.Second}
	found := &lease.Result{Remaining: 25 * time.Second, Metadata: stored.Metadata(k)}
	for _, name := range held {
		found.Places = append(found.Places, lease.Place{Space: lease.Locks, Name: name, Token: 17})
	}
	return &fakeSidecar{query: func(context.Context) (lease.Answer, error) {
		return lease.Answer{Lease: found}, nil
	}}
}

func TestAcquireKey_CallerDisconnects_KeepsGrant(t *testing.T) {
	s := withSession()
	answer, err := Key(s.call("PUT", "acquire="+sessionID1))
	if err != nil || answer.Body != true || s.cause != locks.ErrCutOff || len(s.commands) != 1 {
		t.Fatalf("%+v, %v after %+v; the command ends because of %v", answer, err, s.commands, s.cause)
	}
	c := s.commands[0]
	if c.Name != "app:lock" || c.Lease != "sl_consul-"+sessionID1 || c.Given != lease.GivenLease ||
		c.Limit != 1 || c.Wait || !strings.HasPrefix(c.Value, sessionID1) {
		t.Errorf("%+v", c)
	}
}

func TestAcquireKey_SessionIsFull_IsInvalid(t *testing.T) {
	s := withSession()
	s.refusal = lease.LeaseMismatch
	_, err := Key(s.call("PUT", "acquire="+sessionID1))
	refused, ok := errors.AsType[*Error](err)
	if !ok || refused.Code != lease.InvalidRequest || !strings.Contains(refused.Text, "256 locks") {
		t.Error(err)
	}
}

// The caller may lock again with its session.
func TestReleaseKey_CallerDisconnects_IsGivenUp(t *testing.T) {
	s := withSession("app:lock")
	_, err := Key(s.call("PUT", "release="+sessionID1))
	if err != nil || s.cause != context.Canceled || s.commands[0].Op != lease.OpRelease || s.commands[0].Token != 17 {
		t.Errorf("%+v, %v; the command ends because of %v", s.commands, err, s.cause)
	}
}

// TestDestroySession_HeldLocks_CloseInOneCommand looks for a gap in which another acquire of the
// session would be freed without its lock-delay.
func TestDestroySession_HeldLocks_CloseInOneCommand(t *testing.T) {
	for _, held := range [][]string{nil, {"a", "b"}} {
		s := withSession(held...)
		_, err := DestroySession(s.call("PUT", ""))
		if err != nil || len(s.commands) != 1 || s.commands[0].Op != lease.OpRevokeLease || !s.commands[0].Force {
			t.Errorf("%+v, %v", s.commands, err)
		}
	}
}

// TestSession_OtherAPIKey_CannotUseIt has keys that all reach the lock of the call.
func TestSession_OtherAPIKey_CannotUseIt(t *testing.T) {
	key := func(name string, prefixes ...string) *keys.Key {
		k := keys.Scoped(prefixes)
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
		for what, do := range map[string]func(*Call) (*Answer, error){
			"": RenewSession, "end": DestroySession,
			"acquire=" + sessionID1: Key, "release=" + sessionID1: Key,
		} {
			s := withSessionOf(c.creator, "app:lock", "elsewhere")
			call := s.call("PUT", what)
			call.APIKey = c.caller
			if _, err := do(call); (err == nil) != c.allowed || (len(s.commands) > 0) != c.allowed {
				t.Errorf("%s uses a session of %s (%q): %v after %d commands", c.caller.Name, c.creator.Name,
					what, err, len(s.commands))
			}
		}
	}
}

func TestDeleteKey_WithoutAdmin_NamesUsableSession(t *testing.T) {
	creator, other, admin := keys.Scoped([]string{"app"}), keys.Scoped([]string{"app", "web"}), keys.Scoped([]string{"a"})
	creator.Name, other.Name, admin.Name, admin.Verbs = "app", "web", "admin", keys.Admin
	for _, c := range []struct {
		caller *keys.Key
		want   []lease.ID // of the commands
	}{{creator, []lease.ID{LeasePrefix + sessionID1}}, {other, nil}, {admin, []lease.ID{""}}} {
		s := withSessionOf(creator, "app:lock")
		session, grant := s.query, Grant{Session: sessionID1, Closed: MinClosed}
		s.query = func(ctx context.Context) (lease.Answer, error) {
			answer, err := session(ctx)
			answer.Info = &lease.Info{Holders: []lease.Holder{{Token: 17, Value: grant.Encode(), ExpiresIn: time.Minute}}}
			return answer, err
		}
		call := s.call("DELETE", "")
		call.APIKey = c.caller
		_, err := Key(call)
		var got []lease.ID
		for _, sent := range s.commands {
			got = append(got, sent.Lease)
		}
		if !slices.Equal(got, c.want) || (err == nil) != (c.want != nil) {
			t.Errorf("%s: leases %q, %v", c.caller.Name, got, err)
		}
	}
}

func TestGetKey_AnswerAfterExpiry_ShowsNoHolder(t *testing.T) {
	grant := Grant{Session: sessionID1, Closed: MinClosed}
	holder := lease.Holder{Token: 17, Value: grant.Encode(), ExpiresIn: MinClosed + time.Second}
	for late, held := range map[time.Duration]bool{100 * time.Millisecond: true, 2 * time.Second: false} {
		s := new(fakeSidecar)
		s.query = func(context.Context) (lease.Answer, error) {
			s.clock.Add(int64(late))
			return lease.Answer{Info: &lease.Info{Index: 900, Holders: []lease.Holder{holder}}}, nil
		}
		if answer, err := Key(s.call("GET", "")); err != nil || (answer.Body != nil) != held {
			t.Errorf("an answer that took %v: %+v, %v", late, answer, err)
		}
	}
}

func TestGetKey_MachineWasSuspended_IsAnsweredAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(fakeSidecar)
		s.query = func(ctx context.Context) (lease.Answer, error) {
			s.clock.Add(int64(time.Hour))
			<-ctx.Done() // nobody can be reached
			return lease.Answer{}, ctx.Err()
		}
		began := time.Now()
		answer, err := Key(s.call("GET", ""))
		if after := time.Since(began); !errors.Is(err, errUnconfirmed) || after > time.Second {
			t.Errorf("%+v, %v after %v", answer, err, after)
		}
	})
}

// TestGetSession_Index_WaitsForItsEnd asks for a session that can live for 10 s.
func TestGetSession_Index_WaitsForItsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		query string
		ends  func(context.Context) error // what the group answers after 4 s; nil: the session is alive
		after time.Duration
		alive bool
	}{
		"no index":          {"", nil, 0, true},
		"other index":       {"index=7&wait=5s", nil, 0, true},
		"nothing happens":   {"index=1&wait=5s", nil, 5 * time.Second, true},
		"destroyed":         {"index=1&wait=8s", func(context.Context) error { return nil }, 4 * time.Second, false},
		"expires":           {"index=1", nil, 10 * time.Second, false},
		"ended before":      {"index=2&wait=5s", nil, 0, true},
		"nobody can answer": {"index=1", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, 11 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := withSession()
			s.began = time.Now()
			alive, asked := s.query, 0
			s.query = func(ctx context.Context) (lease.Answer, error) {
				asked++
				if c.ends != nil && s.Boot() >= 4*time.Second {
					return lease.Answer{}, c.ends(ctx)
				}
				answer, err := alive(ctx)
				info := *answer.Lease
				info.Remaining = 25050*time.Millisecond - s.Boot()
				return lease.Answer{Lease: &info}, err
			}
			answer, err := GetSession(s.call("GET", c.query))
			if name == "nobody can answer" {
				if took := s.Boot().Round(time.Second); !errors.Is(err, errUnconfirmed) || took != c.after {
					t.Errorf("%s: %+v, %v after %v", name, answer, err, took)
				}
				return
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			list := answer.Body.([]Session)
			if took := s.Boot().Round(time.Second); took != c.after || len(list) == 1 != c.alive || asked > 15 ||
				answer.Index != map[bool]uint64{true: aliveIndex, false: endedIndex}[c.alive] {
				t.Errorf("%s: %+v after %v and %d questions", name, answer, took, asked)
			}
		})
	}
}
