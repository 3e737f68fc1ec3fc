package consul

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
)

// ephemeralKeys is a session whose keys signal that its owner is alive. It has the default lock-delay.
const ephemeralKeys = `{"TTL": "15s", "Behavior": "delete"}`

// expect fails the test unless the request has the given response, in the format of doKV.
func (fc *fakeCluster) expect(method, target, body, want string) {
	fc.t.Helper()
	if got := fc.doKV(method, target, body); got != want {
		fc.t.Errorf("%s %s: got %s, want %s", method, target, got, want)
	}
}

func (fc *fakeCluster) destroy(name string) {
	fc.t.Helper()
	c := fc.newRequest("PUT", "", "")
	for id := range fc.names {
		if fc.names[id] == name {
			c.SessionID = id
		}
	}
	if _, err := DestroySession(c); err != nil {
		fc.t.Fatal(err)
	}
}

func (fc *fakeCluster) entry(key string) KeyEntry {
	fc.t.Helper()
	resp, err := HandleKV(fc.newRequest("GET", key, ""))
	if err != nil || resp.Body == nil {
		fc.t.Fatalf("%s: %+v, %v", key, resp, err)
	}
	return resp.Body.([]KeyEntry)[0]
}

func withSessions(t *testing.T, session string, test func(g *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) {
		g := newFakeCluster(t)
		g.createSession("S1", session)
		g.createSession("S2", `{"TTL": "1h"}`)
		test(g)
	})
}

// Consul's semaphore recipe treats a contender that is missing from the list as dead, and takes its slot.
func TestListKeys_HeldKeyWithoutValue_IsListedAndDeleted(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "sem/b", "stored")
		list, _ := HandleKV(g.newRequest("GET", "sem/?recurse", ""))
		time.AfterFunc(time.Second, func() { g.doKV("PUT", "sem/a?acquire=S1", "") })
		g.expect("GET", fmt.Sprintf("sem/?recurse&wait=10s&index=%d", list.Index), "", "sem/a=@S1 sem/b=stored@")
		if g.SinceBoot() > 2*time.Second {
			t.Errorf("the blocking query returned after %v", g.SinceBoot())
		}
		g.doKV("PUT", "sem/b?acquire=S2", "")
		g.doKV("PUT", "sem/c?acquire=S2", "")
		g.expect("GET", "sem/?recurse", "", "sem/a=@S1 sem/b=stored@S2 sem/c=@S2")
		g.expect("GET", "sem/?keys", "", "[sem/a sem/b sem/c]")
		g.expect("DELETE", "sem/?recurse", "", "true")
		g.expect("GET", "sem/a", "", "<nil>")
		g.expect("GET", "sem/?recurse", "", "<nil>")
	})
}

// The native API accepts the lease of a session like any other.
func TestAcquireKey_SessionSharesLock_ReturnsFalse(t *testing.T) {
	withSessions(t, ephemeralKeys, func(g *fakeCluster) {
		for session := range g.names {
			id, _ := leaseIDForSession(session)
			reader := lease.Command{Op: lease.OpAcquire, Kind: lease.KindLock, Name: "k", Lease: id, Owner: "reader", TTL: time.Minute}
			if _, err := g.Do(t.Context(), reader); err != nil {
				g.t.Fatal(err)
			}
		}
		g.expect("PUT", "k?acquire=S1", "v", "false")
	})
}

func TestPutKey_HeldWithoutValue_OutlivesRelease(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		g.doKV("PUT", "k", "keep")
		g.doKV("PUT", "k?release=S1", "")
		g.expect("GET", "k", "", "k=keep@")
	})
}

// The other request is applied between the read and the write that implement cas.
func TestKey_CASRacesWithHolder_ReturnsFalse(t *testing.T) {
	for _, c := range []struct{ name, setup, method, race, raceBody, want string }{
		{"acquire before a create", "", "PUT", "k?acquire=S1", "", "k=@S1"},
		{"acquire before a write", "k", "PUT", "k?acquire=S1", "", "k=old@S1"},
		{"acquire before a delete", "k", "DELETE", "k?acquire=S1", "", "k=old@S1"},
		{"holder writes before a delete", "k?acquire=S1", "DELETE", "k?acquire=S1", "new", "k=new@S1"},
		{"release before a delete", "k?acquire=S1", "DELETE", "k?release=S1", "", "k=old@"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSessions(t, plain, func(g *fakeCluster) {
				index := uint64(0)
				if c.setup != "" {
					g.doKV("PUT", c.setup, "old")
					index = g.indexOf("k")
				}
				g.beforeNextCommand = func() { g.expect("PUT", c.race, c.raceBody, "true") }
				g.expect(c.method, fmt.Sprintf("k?cas=%d", index), "mine", "false")
				g.expect("GET", "k", "", c.want)
			})
		})
	}
}

func TestDeleteKey_ConcurrentHolderWrite_DeletesValue(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "old")
		g.beforeNextCommand = func() { g.doKV("PUT", "k?acquire=S1", "new") }
		g.expect("DELETE", "k", "", "true")
		g.expect("GET", "k", "", "<nil>")
	})
}

func TestAcquireKey_AfterDelete_OnlyFormerSessionSucceeds(t *testing.T) {
	withSessions(t, ephemeralKeys, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "one")
		before := g.entry("k").LockIndex
		g.doKV("DELETE", "k", "")
		g.expect("PUT", "k?acquire=S2", "", "false")
		g.expect("PUT", "k?acquire=S1", "two", "true")
		g.expect("GET", "k", "", "k=two@S1")
		if after := g.entry("k").LockIndex; after <= before {
			t.Errorf("fencing token %d follows %d", after, before)
		}
	})
}

func TestGetKey_DuringLockDelay_EphemeralValueIsGone(t *testing.T) {
	for name, end := range map[string]func(*fakeCluster){
		"destroyed": func(g *fakeCluster) { g.destroy("S1") },
		"expired": func(g *fakeCluster) {
			time.Sleep(15 * time.Second)
			g.expire()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSessions(t, ephemeralKeys, func(g *fakeCluster) {
				g.doKV("PUT", "k?acquire=S1", "10.0.0.1")
				end(g)
				g.expect("GET", "k", "", "<nil>")
				g.expect("PUT", "k?acquire=S2", "", "false")
				g.expect("PUT", "k?cas=0", "unrelated", "true")
				time.Sleep(time.Minute)
				g.expire()
				g.expect("GET", "k", "", "k=unrelated@")
			})
		})
	}
}

func TestGetKey_SessionExpiresWithQuorum_KeepsPersistentValue(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "row 4")
		g.expect("GET", fmt.Sprintf("k?wait=1m&index=%d", g.indexOf("k")), "", "k=row 4@")
	})
}

// libkv and kvtools ask for half the TTL and a lock-delay of 1 ms, with the behavior release.
func TestSession_NoLockDelay_HasTwiceTheTTLAndIsFreeWhenDestroyed(t *testing.T) {
	withSessions(t, `{"TTL": "10s", "LockDelay": "1ms"}`, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		time.Sleep(19 * time.Second)
		g.expect("GET", "k", "", "k=@S1")
		g.destroy("S1")
		g.expect("PUT", "k?acquire=S2", "", "true")
	})
}

func TestKey_CreateIndex_StaysUntilDeleted(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		first := g.entry("k")
		for _, change := range [][2]string{{"k", ""}, {"k", "2"}, {"k?release=S1", ""}, {"k?acquire=S2", "3"}} {
			g.doKV("PUT", change[0], change[1])
			e := g.entry("k")
			if e.CreateIndex != first.CreateIndex || e.ModifyIndex <= e.CreateIndex || e.Value != nil && len(e.Value) == 0 {
				t.Errorf("after %v: %+v, first %+v", change, e, first)
			}
		}
		g.doKV("DELETE", "k", "")
		g.doKV("PUT", "k", "again")
		if e := g.entry("k"); e.CreateIndex != e.ModifyIndex {
			t.Errorf("after a deletion: %+v", e)
		}
	})
}

func TestTransaction_SingleSetOrCAS_ReturnsIndexes(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		run := func(verb string, index uint64) (*Response, txnResponse) {
			t.Helper()
			op := fmt.Sprintf(`[{"KV": {"Verb": %q, "Key": "tf/state", "Value": "e30=", "Index": %d}}]`, verb, index)
			resp, err := HandleTransaction(g.newRequest("PUT", "", op))
			if err != nil {
				t.Fatal(err)
			}
			return resp, resp.Body.(txnResponse)
		}
		_, set := run("set", 0)
		_, swapped := run("cas", set.Results[0].KV.ModifyIndex)
		got, want := swapped.Results[0].KV, g.entry("tf/state")
		if got.ModifyIndex != want.ModifyIndex || got.CreateIndex != want.CreateIndex || string(want.Value) != "{}" {
			t.Errorf("result %+v, key %+v", got, want)
		}
		resp, stale := run("cas", set.Results[0].KV.ModifyIndex)
		text, _ := json.Marshal(stale)
		if resp.Status != http.StatusConflict || !strings.HasPrefix(string(text), `{"Results":null,"Errors":[{"OpIndex":0,`) {
			t.Errorf("status %d: %s", resp.Status, text)
		}
	})
}

func TestTransaction_UnsupportedOrOutOfScope_WritesNothing(t *testing.T) {
	const set = `{"KV": {"Verb": "set", "Key": "app/a"}}`
	withSessions(t, plain, func(g *fakeCluster) {
		for body, want := range map[string]string{
			"[" + set + "," + set + "]":                                 "single KV operation",
			`[{"KV": {"Verb": "lock", "Key": "app/a"}}]`:                "single KV operation",
			`[{"Node": {"Verb": "set"}}]`:                               "single KV operation",
			`[{"KV": {"Verb": "set", "Key": "other/a"}}]`:               "forbidden",
			`[{"KV": {"Verb": "set", "Key": "app/a\nb"}}]`:              "invalid_name",
			`[{"KV": {"Verb": "set", "Key": "app/\ud800"}}]`:            "invalid_name",
			"[{\"KV\": {\"Verb\": \"set\", \"Key\": \"app/\xff\"}}]":    "invalid_name",
			`[{"KV": {"Verb": "set", "Namespace": "teamb"}}]`:           "no namespaces",
			`[{"KV": {"Verb": "set", "Key": "app/a", "Index": 7}}]`:     "use the verb cas",
			`[{"KV": {"Verb": "cas", "Key": "app/a", "Session": "s"}}]`: "cannot check a Session",
			`[{"KV": {"Verb": "set", "Key": "app/a"}, "Check": {}}]`:    "single KV operation",
			set: "not valid JSON",
		} {
			c := g.newRequest("PUT", "", body)
			c.APIKey = keys.NewReadOnlyKey([]string{"app"})
			if _, err := HandleTransaction(c); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", body, err, want)
			}
		}
		g.expect("GET", "?recurse", "", "<nil>")
	})
}

func TestRequest_OtherDatacenterOrNamespace_IsRejected(t *testing.T) {
	g := newFakeCluster(t)
	for query, accepted := range map[string]bool{"": true, "dc=dc1": true, "ns=default&partition=default": true,
		"dc=elsewhere": false, "datacenter=elsewhere": false, "ns=team": false, "partition=team": false} {
		err := g.newRequest("PUT", "k?"+query, "").RequireLocalDatacenterAndNamespace()
		if _, rejected := errors.AsType[*Error](err); rejected == accepted {
			t.Errorf("%q: %v", query, err)
		}
	}
}

// The sidecar shows a session as expired slightly before the cluster deletes its values. A write in between
// must behave as if it came before the expiry.
func TestKey_WriteAroundExpiry_IsConsistent(t *testing.T) {
	withSessions(t, ephemeralKeys, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "alive")
		time.Sleep(15*time.Second - 10*time.Millisecond)
		g.expect("GET", "k", "", "k=alive@")
		g.expect("PUT", "k?cas=0", "first", "false")
		g.beforeNextCommand = func() { time.Sleep(10 * time.Millisecond) }
		g.expect("PUT", fmt.Sprintf("k?cas=%d", g.indexOf("k")), "still alive", "false")
		g.expect("PUT", "k?cas=0", "first", "true")
		g.expect("PUT", "k?cas=0", "second", "false")
	})
}

func TestKey_ChangeAfterExpiry_HasNewIndex(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		time.Sleep(29 * time.Second)
		g.doKV("PUT", "k", "one")
		seen := g.indexOf("k")
		time.Sleep(time.Second)
		write := lease.Command{Op: lease.OpStoreLockValue, Name: "k", NewLockValue: &lease.LockValueWrite{Data: "two"}}
		write.Session, write.Seq = 1, 2
		g.apply(write) // the very next entry, which also expires the lease
		g.expect("PUT", fmt.Sprintf("k?cas=%d", seen), "stale", "false")
		g.expect("GET", "k", "", "k=two@")
	})
}

func TestPutKey_CreateWhileLockDelayExpires_Succeeds(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		g.destroy("S1")
		g.beforeNextCommand = func() { time.Sleep(30 * time.Second) }
		g.expect("PUT", "k?cas=0", "new", "true")
	})
}

// The session may have been renewed through another sidecar.
func TestGetKey_QuorumLostJustBeforeExpiry_IsUnconfirmed(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		g.doKV("PUT", "k?acquire=S1", "")
		time.AfterFunc(14*time.Second, func() { g.mu.Lock(); g.unreachable = true; g.mu.Unlock() })
		g.expect("GET", fmt.Sprintf("k?wait=1m&index=%d", g.indexOf("k")), "", errReadUnconfirmed.Error())
	})
}

func TestTransaction_ReplacedInSameEntry_ReturnsStaleIndex(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		mine := lease.Command{Op: lease.OpStoreLockValue, Name: "k", NewLockValue: &lease.LockValueWrite{Data: "mine"}}
		theirs := lease.Command{Op: lease.OpStoreLockValue, Name: "k", NewLockValue: &lease.LockValueWrite{Data: "theirs"}}
		mine.CommandID, theirs.CommandID = lease.CommandID{Session: 1, Seq: 2}, lease.CommandID{Session: 1, Seq: 3}
		result := g.apply(mine, theirs)
		entry := g.newRequest("PUT", "", "").entryAfterWrite("k", &result)
		g.expect("PUT", fmt.Sprintf("k?cas=%d", entry.ModifyIndex), "unseen", "false")
		g.expect("GET", "k", "", "k=theirs@")
	})
}

func TestKey_ConditionCannotBeEvaluated_ChangesNothing(t *testing.T) {
	for _, c := range []struct{ method, query string }{
		{"DELETE", "recurse&cas=1"},
		{"DELETE", "recurse&cas=0"},
		{"DELETE", "release=S2"},
		{"DELETE", "acquire=S2"},
		{"DELETE", "cas="},
		{"PUT", "cas=0&cas=1"},
		{"PUT", "acquire=S1&acquire=S2"},
		{"PUT", "acquire=&release=S1"},
	} {
		t.Run(c.method+" "+c.query, func(t *testing.T) {
			withSessions(t, plain, func(g *fakeCluster) {
				g.doKV("PUT", "k?acquire=S1", "old")
				if got := g.doKV(c.method, "k?"+c.query, "new"); !strings.HasPrefix(got, "invalid_request") {
					g.t.Errorf("got %s, want invalid_request", got)
				}
				g.expect("GET", "k", "", "k=old@S1")
			})
		})
	}
}

func TestTransaction_LeadingSlash_IsIgnored(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		if _, err := HandleTransaction(g.newRequest("PUT", "", `[{"KV": {"Verb": "set", "Key": "/k", "Value": "e30="}}]`)); err != nil {
			g.t.Fatal(err)
		}
		g.expect("GET", "k", "", "k={}@")
	})
}

// A client that found "/k" in a list and deleted it would delete "k".
func TestListKeys_NativeNameWithLeadingSlash_IsOmitted(t *testing.T) {
	withSessions(t, plain, func(g *fakeCluster) {
		store := lease.Command{Op: lease.OpStoreLockValue, Name: "/k", NewLockValue: &lease.LockValueWrite{Data: "native"}}
		if _, err := g.Do(t.Context(), store); err != nil {
			g.t.Fatal(err)
		}
		g.doKV("PUT", "k", "v")
		g.expect("GET", "?keys", "", "[k]")
	})
}
