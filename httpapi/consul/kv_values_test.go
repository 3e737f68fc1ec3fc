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
	// patroni is a session as created by Patroni, libkv and valkeyrie.
	patroni = `{"TTL": "15.0s", "LockDelay": "0.001s", "Behavior": "delete"}`
	plain   = `{"TTL": "15s"}`
)

// The requests run in order, and each depends on the previous ones.
func TestKey_Requests_MatchConsul(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("P1", patroni)
		g.createSession("P2", patroni)
		g.createSession("S1", plain)
		for i, step := range []struct{ method, target, body, want string }{
			{"GET", "app/?recurse", "", "<nil>"},
			{"PUT", "app/config?cas=0", "one", "true"},
			{"PUT", "app/config?cas=0", "two", "false"},
			{"PUT", "app/config?cas=1", "two", "false"},
			{"PUT", "app/config?flags=7", "three", "true"},
			{"GET", "app/config", "", "app/config=three@"},
			{"GET", "app/config?raw", "", fmt.Sprint(RawBody("three"))},
			{"GET", "app/none?raw", "", "<nil>"},

			// The values of such sessions are deleted when the lock is released.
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

			// The values of other sessions persist.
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

			// A key is the name of a lock, byte for byte.
			{"PUT", "a:b?acquire=S1", "colon", "true"},
			{"PUT", "a/b?acquire=S1", "slash", "true"},
			{"PUT", "a//straße", "x", "true"},
			{"GET", "a?recurse", "", "a//straße=x@ a/b=slash@S1 a:b=colon@S1"},
			{"PUT", "..", "x", `invalid_name: key name must not be "." or "..", which cannot be part of a URL`},
			{"DELETE", "\xc3?recurse", "", "invalid_name: key name must be valid UTF-8"},
			{"GET", "ajazçuez", "", "<nil>"},

			{"PUT", "a?cas=1&acquire=S1", "", "invalid_request: acquire, release and cas are mutually exclusive and cannot be repeated"},
			{"PUT", "a", strings.Repeat("x", 32<<10), "true"},
			{"PUT", "a", strings.Repeat("x", 32<<10+1), "invalid_value: lock value must be at most 32768 bytes, got 32769"},
		} {
			if got := g.doKV(step.method, step.target, step.body); got != step.want {
				t.Errorf("%d: %s %s %.20s: %s, want %s", i, step.method, step.target, step.body, got, step.want)
			}
		}
	})
}

func TestKey_CAS_PreventsLostUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		for _, c := range []struct{ method, want string }{{"PUT", "k=theirs@"}, {"DELETE", "k=theirs@"}} {
			g.doKV("PUT", "k", "old")
			target := fmt.Sprintf("k?cas=%d", g.indexOf("k"))
			g.beforeNextCommand = func() { g.doKV("PUT", "k", "theirs") }
			if got := g.doKV(c.method, target, "mine"); got != "false" || g.doKV("GET", "k", "") != c.want {
				t.Errorf("%s: %s, then %s", c.method, got, g.doKV("GET", "k", ""))
			}
			if got := g.doKV(c.method, fmt.Sprintf("k?cas=%d", g.indexOf("k")), "mine"); got != "true" {
				t.Errorf("%s with the present index: %s", c.method, got)
			}
		}
	})
}

// The cluster is late to expire a lease. Patroni tries once to acquire a key that looks free, and then not again for
// 10 s.
func TestKey_SessionExpires_AcquirableOnceShownFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("P1", patroni)
		g.doKV("PUT", "leader?acquire=P1", "pg1")
		time.Sleep(20 * time.Second)
		g.createSession("P2", patroni)
		const ends = 30*time.Second + 600*time.Millisecond // twice the TTL, and late
		time.AfterFunc(ends-g.SinceBoot(), g.expire)
		if got := g.doKV("GET", fmt.Sprintf("leader?wait=1m&index=%d", g.indexOf("leader")), ""); got != "<nil>" {
			t.Errorf("after the wait: %s", got)
		}
		if after := g.SinceBoot().Round(50 * time.Millisecond); after != ends {
			t.Errorf("the key was shown as free after %v, want %v", after, ends)
		}
		if got := g.doKV("PUT", "leader?acquire=P2", "pg2"); got != "true" {
			t.Errorf("the next one asks for it: %s", got)
		}
	})
}

func TestListKeys_WithIndex_BlocksUntilPrefixChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("S1", `{"TTL": "10m"}`)
		g.doKV("PUT", "app/a", "1")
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
			list, err := HandleKV(g.newRequest("GET", "app?recurse", ""))
			if err != nil {
				t.Fatal(err)
			}
			began := g.SinceBoot()
			time.AfterFunc(5*time.Second, func() { g.doKV(c.method, c.target, "") })
			_, err = HandleKV(g.newRequest("GET", fmt.Sprintf("app?recurse&wait=9s&index=%d", list.Index), ""))
			if took := (g.SinceBoot() - began).Round(time.Second); err != nil || took != c.after {
				t.Errorf("%s %s: responded after %v with error %v", c.method, c.target, took, err)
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
		{"held", errReadUnconfirmed.Error(), 3 * time.Second},
		{"config", errReadUnconfirmed.Error(), 3 * time.Second},
		{"missing", errReadUnconfirmed.Error(), 3 * time.Second},
		{"held?wait=1m&index=%d", errReadUnconfirmed.Error(), 16 * time.Second},
		{"held?recurse&wait=1m&index=%d", "context canceled", 15 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeCluster(t)
			g.createSession("S1", plain)
			g.doKV("PUT", "config", "1")
			g.doKV("PUT", "held?acquire=S1", "me")
			if strings.Contains(c.target, "%d") {
				c.target = fmt.Sprintf(c.target, g.indexOf("held"))
				time.AfterFunc(time.Second, func() { g.mu.Lock(); g.unreachable = true; g.mu.Unlock() })
			} else {
				g.unreachable = true
			}
			got := g.doKV("GET", c.target, "")
			if took := g.SinceBoot().Round(time.Second); got != c.want || took != c.after {
				t.Errorf("%s: %s after %v", c.target, got, took)
			}
		})
	}
}

// The holder's sidecar is paused between reading the index and the write.
func TestKey_CASOfFormerHolder_ChangesNothing(t *testing.T) {
	for _, method := range []string{"PUT", "DELETE"} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeCluster(t)
			g.createSession("S1", plain)
			g.doKV("PUT", "job?acquire=S1", "row 1")
			target := fmt.Sprintf("job?cas=%d", g.indexOf("job"))
			g.beforeNextCommand = func() {
				time.Sleep(31 * time.Second)
				g.expire()
				g.createSession("S2", plain)
				if got := g.doKV("PUT", "job?acquire=S2", ""); got != "true" {
					t.Errorf("the next holder: %s", got)
				}
			}
			if got := g.doKV(method, target, "row 2"); got != "false" || g.doKV("GET", "job", "") != "job=row 1@S2" {
				t.Errorf("%s: %s, then %s", method, got, g.doKV("GET", "job", ""))
			}
		})
	}
}

// Consul's semaphores count the contenders in the list. A contender may have a session of its own, and no value.
func TestListKeys_ContenderWithoutValue_IsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("S1", plain)
		g.doKV("PUT", "sem/1?acquire=S1&flags=16210313421097356768", "")
		if got := g.doKV("GET", "sem/?recurse", ""); got != "sem/1=@S1" {
			t.Errorf("while it is held: %s", got)
		}
		g.doKV("PUT", "sem/1?release=S1", "")
		if got := g.doKV("GET", "sem/?recurse", ""); got != "<nil>" {
			t.Errorf("after the release: %s", got)
		}
	})
}

// A client requests the list again as soon as it has a response, while others write keys with a different prefix.
func TestListKeys_OthersWrite_ClientDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.doKV("PUT", "app/a", "1")
		stop := make(chan struct{})
		go func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Millisecond):
					g.doKV("PUT", "other", "x")
				}
			}
		}()
		answers, index := 0, uint64(0)
		for g.SinceBoot() < 10*time.Second {
			answer, err := HandleKV(g.newRequest("GET", fmt.Sprintf("app?recurse&wait=10s&index=%d", index), ""))
			if err != nil {
				t.Fatal(err)
			}
			index = answer.Index
			answers++
			time.Sleep(2 * time.Millisecond)
		}
		close(stop)
		if answers > 50 {
			t.Errorf("got %d responses in 10s, want at most 50", answers)
		}
	})
}

// A client that times out retries its request with a newer value.
func TestAcquireKey_Abandoned_DoesNotOverwriteLaterValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("P1", patroni)
		first := g.newRequest("PUT", "members/pg1?acquire=P1", "starting")
		ctx, hangUp := context.WithCancel(t.Context())
		first.Request = first.Request.WithContext(ctx)
		g.beforeNextCommand = func() {
			hangUp()
			time.Sleep(time.Second)
			g.doKV("PUT", "members/pg1?acquire=P1", "running")
		}
		answer, err := HandleKV(first)
		if got := g.doKV("GET", "members/pg1", ""); got != "members/pg1=running@P1" {
			t.Errorf("got %s after the first request returned %+v, %v", got, answer, err)
		}
	})
}

// The values of a large cluster may exceed a sidecar's memory.
func TestListKeys_ManyLargeValues_OnlyNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		for i := range MaxListBytes/lease.MaxLockValueBytes + 1 {
			g.doKV("PUT", fmt.Sprintf("app/%03d", i), strings.Repeat("x", lease.MaxLockValueBytes))
		}
		if got := g.doKV("GET", "app/?recurse", ""); !strings.Contains(got, "more than 12 MiB") {
			t.Errorf("all: %.80s", got)
		}
		for _, c := range [][3]string{{"GET", "app/?keys&separator=/0", "[app/0"}, {"GET", "app/00?recurse", "app/000=xx"},
			{"DELETE", "app/?recurse", "true"}, {"GET", "app/?recurse", "<nil>"}} {
			if got := g.doKV(c[0], c[1], ""); !strings.HasPrefix(got, c[2]) {
				t.Errorf("%s %s: %.80s", c[0], c[1], got)
			}
		}
	})
}

// Otherwise the lock would stay held until its session is invalidated.
func TestReleaseKey_ValueQuotaExceeded_StillReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.apply(lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MaxStateBytes: 8000}})
		g.createSession("a", `{"TTL": "15s"}`)
		g.createSession("b", `{"TTL": "15s"}`)
		if got := g.doKV("PUT", "job?acquire=a", ""); got != "true" {
			t.Fatalf("the first acquire: %s", got)
		}
		if got := g.doKV("PUT", "job?release=a", strings.Repeat("x", 3000)); !strings.Contains(got, string(lease.ValueQuotaExceeded)) {
			t.Errorf("release: %s", got)
		}
		if got := g.doKV("PUT", "job?acquire=b", ""); got != "true" {
			t.Errorf("the next acquire: %s", got)
		}
	})
}
