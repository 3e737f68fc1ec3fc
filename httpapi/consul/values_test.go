package consul

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

const (
	// patroni is a session as Patroni, libkv and valkeyrie make it.
	patroni = `{"TTL": "15.0s", "LockDelay": "0.001s", "Behavior": "delete"}`
	plain   = `{"TTL": "15s"}`
)

// TestKey_Calls_AnswerAsConsul runs the calls in order.
func TestKey_Calls_AnswerAsConsul(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.session("P1", patroni)
		g.session("P2", patroni)
		g.session("S1", plain)
		for i, step := range []struct{ method, target, body, want string }{
			{"GET", "app/?recurse", "", "<nil>"},
			{"PUT", "app/config?cas=0", "one", "true"},
			{"PUT", "app/config?cas=0", "two", "false"},
			{"PUT", "app/config?cas=1", "two", "false"},
			{"PUT", "app/config?flags=7", "three", "true"},
			{"GET", "app/config", "", "app/config=three@"},
			{"GET", "app/config?raw", "", fmt.Sprint(Raw("three"))},
			{"GET", "app/none?raw", "", "<nil>"},

			// The values of such sessions end with the lock.
			{"PUT", "app/leader?acquire=P1", "pg1", "true"},
			{"PUT", "app/leader?acquire=P2", "pg2", "false"},
			{"PUT", "app/leader?acquire=P1", "pg1b", "true"},
			{"PUT", "app/members/1?acquire=P1", "", "true"},
			{"PUT", "app/members/1", "written by libkv after it has locked", "true"},
			{"GET", "app/?recurse", "", "app/config=three@ app/leader=pg1b@P1 app/members/1=written by libkv after it has locked@P1"},
			{"GET", "app/?keys", "", "[app/config app/leader app/members/1]"},
			{"GET", "app/?keys&separator=/", "", "[app/config app/leader app/members/]"},
			{"DELETE", "app/leader?cas=1", "", "false"},
			{"DELETE", "app/leader", "", "true"},
			{"PUT", "app/leader?acquire=P2", "pg2", "true"},
			{"PUT", "app/leader?release=P1", "", "false"},
			{"PUT", "app/leader?release=P2", "pg2", "true"},
			{"PUT", "app/members/1?release=P1", "", "true"},
			{"GET", "app/?recurse", "", "app/config=three@"},

			// The values of others stay.
			{"PUT", "app/job?acquire=S1", "row 1", "true"},
			{"GET", "app/job", "", "app/job=row 1@S1"},
			{"PUT", "app/job?release=S1", "row 2", "true"},
			{"GET", "app/job", "", "app/job=row 2@"},
			{"PUT", "app/job?acquire=S1", "", "true"},
			{"PUT", "app/job?release=S1", "", "true"},
			{"GET", "app/job", "", "app/job=row 2@"},

			// A client that only locks leaves nothing behind.
			{"PUT", "app/lock?acquire=S1", "", "true"},
			{"GET", "app/lock", "", "app/lock=@S1"},
			{"PUT", "app/lock?release=S1", "", "true"},
			{"PUT", "app/go?acquire=S1&flags=3304740253564472344", "me", "true"},
			{"GET", "app/go", "", "app/go=me@S1"},
			{"PUT", "app/go?release=S1&flags=3304740253564472344", "me", "true"},
			{"GET", "app/?recurse", "", "app/config=three@ app/job=row 2@"},

			{"DELETE", "app/config?cas=1", "", "false"},
			{"DELETE", "app/none?cas=1", "", "true"},
			{"DELETE", "app/?recurse", "", "true"},
			{"GET", "?recurse", "", "<nil>"},

			// A lock has a colon where a key has a slash, so no two keys are one lock.
			{"PUT", "a:b?acquire=S1", "", errKey.Error()},
			{"PUT", "straße", "x", errKey.Error()},
			{"DELETE", "a:b", "", errKey.Error()},
			{"GET", "a:b", "", "<nil>"},
			{"GET", "a:?recurse", "", "<nil>"},
			{"GET", "ajazçuez", "", "<nil>"},

			{"PUT", "a?cas=1&acquire=S1", "", "invalid_request: give one of acquire, release and cas"},
			{"PUT", "a", strings.Repeat("x", 32<<10), "true"},
			{"PUT", "a", strings.Repeat("x", 32<<10+1), "invalid_value: the value of a lock may have 32768 bytes, this one has 32769"},
		} {
			if got := g.ask(step.method, step.target, step.body); got != step.want {
				t.Errorf("%d: %s %s %.20s: %s, want %s", i, step.method, step.target, step.body, got, step.want)
			}
		}
	})
}

func TestKey_CAS_OverwritesNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		for _, c := range []struct{ method, want string }{{"PUT", "k=theirs@"}, {"DELETE", "k=theirs@"}} {
			g.ask("PUT", "k", "old")
			target := fmt.Sprintf("k?cas=%d", g.indexOf("k"))
			g.between = func() { g.ask("PUT", "k", "theirs") }
			if got := g.ask(c.method, target, "mine"); got != "false" || g.ask("GET", "k", "") != c.want {
				t.Errorf("%s: %s, then %s", c.method, got, g.ask("GET", "k", ""))
			}
			if got := g.ask(c.method, fmt.Sprintf("k?cas=%d", g.indexOf("k")), "mine"); got != "true" {
				t.Errorf("%s with the present index: %s", c.method, got)
			}
		}
	})
}

// TestKey_SessionEnds_FreeWhenShown has a group that is late to end a lease. Patroni asks for a key that looks
// free once, and then not for 10 s.
func TestKey_SessionEnds_FreeWhenShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.session("P1", patroni)
		g.ask("PUT", "leader?acquire=P1", "pg1")
		time.Sleep(20 * time.Second)
		g.session("P2", patroni)
		const ends = 30*time.Second + 600*time.Millisecond // twice the TTL, and late
		time.AfterFunc(ends-g.Boot(), g.expire)
		if got := g.ask("GET", fmt.Sprintf("leader?wait=1m&index=%d", g.indexOf("leader")), ""); got != "<nil>" {
			t.Errorf("after the wait: %s", got)
		}
		if after := g.Boot().Round(50 * time.Millisecond); after != ends {
			t.Errorf("the key was shown as free after %v, want %v", after, ends)
		}
		if got := g.ask("PUT", "leader?acquire=P2", "pg2"); got != "true" {
			t.Errorf("the next one asks for it: %s", got)
		}
	})
}

func TestListKeys_Index_WaitsForItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.session("S1", `{"TTL": "10m"}`)
		g.ask("PUT", "app/a", "1")
		for _, c := range []struct {
			method, target string
			after          time.Duration
		}{
			{"PUT", "app/b", 5 * time.Second},
			{"PUT", "app/a?acquire=S1", 5 * time.Second},
			{"PUT", "app/a?release=S1", 5 * time.Second},
			{"DELETE", "app/b", 5 * time.Second},
			{"PUT", "other", 9 * time.Second},
		} {
			list, err := Key(g.call("GET", "app?recurse", ""))
			if err != nil {
				t.Fatal(err)
			}
			began := g.Boot()
			time.AfterFunc(5*time.Second, func() { g.ask(c.method, c.target, "") })
			_, err = Key(g.call("GET", fmt.Sprintf("app?recurse&wait=9s&index=%d", list.Index), ""))
			if took := (g.Boot() - began).Round(time.Second); err != nil || took != c.after {
				t.Errorf("%s %s: answered after %v, %v", c.method, c.target, took, err)
			}
		}
	})
}

// Without a quorum, a reader must not see 404 for a stored value, and a holder must get a response that its
// client does not retry, no later than its session expires.
func TestGetKey_NoQuorum_IsUnconfirmedInTime(t *testing.T) {
	for _, c := range []struct {
		target string
		want   string
		after  time.Duration
	}{
		{"held", errUnconfirmed.Error(), 3 * time.Second},
		{"config", errUnconfirmed.Error(), 3 * time.Second},
		{"missing", errUnconfirmed.Error(), 3 * time.Second},
		{"held?wait=1m&index=%d", errUnconfirmed.Error(), 16 * time.Second},
		{"held?recurse&wait=1m&index=%d", "context canceled", 15 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			g.session("S1", plain)
			g.ask("PUT", "config", "1")
			g.ask("PUT", "held?acquire=S1", "me")
			if strings.Contains(c.target, "%d") {
				c.target = fmt.Sprintf(c.target, g.indexOf("held"))
				time.AfterFunc(time.Second, func() { g.mu.Lock(); g.away = true; g.mu.Unlock() })
			} else {
				g.away = true
			}
			got := g.ask("GET", c.target, "")
			if took := g.Boot().Round(time.Second); got != c.want || took != c.after {
				t.Errorf("%s: %s after %v", c.target, got, took)
			}
		})
	}
}

// The sidecar of a holder is paused between the question for the index and the write.
func TestKey_CASOfFormerHolder_ChangesNothing(t *testing.T) {
	for _, method := range []string{"PUT", "DELETE"} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			g.session("S1", plain)
			g.ask("PUT", "job?acquire=S1", "row 1")
			target := fmt.Sprintf("job?cas=%d", g.indexOf("job"))
			g.between = func() {
				time.Sleep(31 * time.Second)
				g.expire()
				g.session("S2", plain)
				if got := g.ask("PUT", "job?acquire=S2", ""); got != "true" {
					t.Errorf("the next holder: %s", got)
				}
			}
			if got := g.ask(method, target, "row 2"); got != "false" || g.ask("GET", "job", "") != "job=row 1@S2" {
				t.Errorf("%s: %s, then %s", method, got, g.ask("GET", "job", ""))
			}
		})
	}
}

// Consul's semaphores count the contenders in the list. A contender may have a session of its own, and no value.
func TestListKeys_ContenderWithoutValue_IsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.session("S1", plain)
		g.ask("PUT", "sem/1?acquire=S1&flags=16210313421097356768", "")
		if got := g.ask("GET", "sem/?recurse", ""); got != "sem/1=@S1" {
			t.Errorf("while it is held: %s", got)
		}
		g.ask("PUT", "sem/1?release=S1", "")
		if got := g.ask("GET", "sem/?recurse", ""); got != "<nil>" {
			t.Errorf("after the release: %s", got)
		}
	})
}

// A client asks for a list again as soon as it has an answer, while others write keys with another prefix.
func TestListKeys_OthersWrite_ClientDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.ask("PUT", "app/a", "1")
		stop := make(chan struct{})
		go func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Millisecond):
					g.ask("PUT", "other", "x")
				}
			}
		}()
		answers, index := 0, uint64(0)
		for g.Boot() < 10*time.Second {
			answer, err := Key(g.call("GET", fmt.Sprintf("app?recurse&wait=10s&index=%d", index), ""))
			if err != nil {
				t.Fatal(err)
			}
			index = answer.Index
			answers++
			time.Sleep(2 * time.Millisecond)
		}
		close(stop)
		if answers > 50 {
			t.Errorf("%d answers in 10 s", answers)
		}
	})
}

// A client that gets no answer in time repeats its call with what is true by then.
func TestAcquireKey_GivenUpByCaller_ReplacesNoLaterValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.session("P1", patroni)
		first := g.call("PUT", "members/pg1?acquire=P1", "starting")
		ctx, hangUp := context.WithCancel(t.Context())
		first.Request = first.Request.WithContext(ctx)
		g.between = func() {
			hangUp()
			time.Sleep(time.Second)
			g.ask("PUT", "members/pg1?acquire=P1", "running")
		}
		answer, err := Key(first)
		if got := g.ask("GET", "members/pg1", ""); got != "members/pg1=running@P1" {
			t.Errorf("%s, after the answer %+v, %v to the first call", got, answer, err)
		}
	})
}

// A large group may have more values than a sidecar has memory.
func TestListKeys_ManyLargeValues_OnlyNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		for i := range maxList/lease.MaxDataBytes + 1 {
			g.ask("PUT", fmt.Sprintf("app/%03d", i), strings.Repeat("x", lease.MaxDataBytes))
		}
		if got := g.ask("GET", "app/?recurse", ""); !strings.Contains(got, "more than 8 MiB") {
			t.Errorf("all: %.80s", got)
		}
		for _, c := range [][3]string{{"GET", "app/?keys&separator=/0", "[app/0"}, {"GET", "app/00?recurse", "app/000=xx"},
			{"DELETE", "app/?recurse", "true"}, {"GET", "app/?recurse", "<nil>"}} {
			if got := g.ask(c[0], c[1], ""); !strings.HasPrefix(got, c[2]) {
				t.Errorf("%s %s: %.80s", c[0], c[1], got)
			}
		}
	})
}

// Otherwise the lock stays held until its session ends.
func TestReleaseKey_NoRoomForValue_IsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.apply(lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MaxBytes: 8000}})
		g.session("a", `{"TTL": "15s"}`)
		g.session("b", `{"TTL": "15s"}`)
		if got := g.ask("PUT", "job?acquire=a", ""); got != "true" {
			t.Fatalf("the first acquire: %s", got)
		}
		if got := g.ask("PUT", "job?release=a", strings.Repeat("x", 3000)); !strings.Contains(got, string(lease.ValuesFull)) {
			t.Errorf("release: %s", got)
		}
		if got := g.ask("PUT", "job?acquire=b", ""); got != "true" {
			t.Errorf("the next acquire: %s", got)
		}
	})
}
