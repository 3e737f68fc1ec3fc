//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const forceReason = "host is on fire"

// holderPath returns the path of the holder with a token.
func holderPath(path string, token uint64) string { return fmt.Sprintf("%s/holders/%d", path, token) }

// forceRelease force-releases a grant through the node's admin socket.
func forceRelease(n *testcluster.Node, path string, token uint64, pairs ...string) testcluster.Response {
	return n.AdminRequest("DELETE", holderPath(path, token), append([]string{"message", forceReason}, pairs...)...)
}

// wantForceReleased checks that the resource's history records the forced release.
func wantForceReleased(t *testing.T, n *testcluster.Node, path, owner string, token uint64) {
	t.Helper()
	history := n.Get(path+"/history").Want(t, 200)
	for _, list := range [][]api.HistoryEvent{history.Body.Events, history.Body.AbnormalEvents} {
		if !slices.ContainsFunc(list, func(p api.HistoryEvent) bool {
			return p.Event == "force_released" && p.Owner == owner && p.Token == token && p.Message == forceReason
		}) {
			t.Errorf("no forced release of %s with token %d: %s", owner, token, history)
		}
	}
}

func TestForceRelease_RequiresAdminAndCurrentToken(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n, other := g.Nodes[0], g.Nodes[1]
	for _, n := range g.Nodes {
		info, err := os.Stat(filepath.Join(n.Dir, "admin.sock"))
		if err != nil || info.Mode().Type() != fs.ModeSocket || info.Mode().Perm() != 0o600 {
			t.Errorf("the administrators' socket of %s: %v %v", n.Name, info, err)
		}
	}
	for _, path := range []string{"/v1/locks/job", "/v1/elections/chief"} {
		held := n.Post(path, "ttl", "5m", "owner", "me").Want(t, 201).Body
		for _, n := range g.Nodes {
			n.Delete(holderPath(path, held.Token), "message", forceReason).Want(t, 403, "forbidden")
			n.Delete(holderPath(path, held.Token), "message", forceReason, "immediate", "true").Want(t, 403, "forbidden")
			forceRelease(n, path, held.Token+1).Want(t, 412, "stale_token")
			forceRelease(n, path, held.Token-1, "immediate", "true").Want(t, 412, "stale_token")
		}
		other.Put(path, "lease", held.Lease).Want(t, 200)
		if past := other.Get(path+"/history").Want(t, 200).Body; len(past.AbnormalEvents) > 0 {
			t.Errorf("rejected request was recorded in the history: %+v", past.AbnormalEvents)
		}
		forceRelease(other, path, held.Token, "immediate", "true").Want(t, 200)
		n.Put(path, "lease", held.Lease).Want(t, 410, "lease_ended")
		wantForceReleased(t, n, path, "me", held.Token)
		next := n.Post(path, "ttl", "5m", "owner", "me").Want(t, 201).Body
		forceRelease(other, path, held.Token).Want(t, 412, "stale_token")
		n.Put(path, "lease", next.Lease).Want(t, 200)
	}
}

func TestStaleToken_ResourceHeld_NeverListsNoHolders(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	const lock, election = "/v1/locks/job", "/v1/elections/mail"
	old := n.Post(lock, "ttl", "5m", "owner", "web-0").Want(t, 201).Body
	n.Delete(lock, "lease", old.Lease).Want(t, 200)
	n.Post(lock, "ttl", "5m", "owner", "web-1").Want(t, 201)
	n.Post(election, "ttl", "5m", "owner", "web-1").Want(t, 201)
	token := fmt.Sprint(old.Token)
	for name, response := range map[string]testcluster.Response{
		"token check":   n.Get(holderPath(lock, old.Token)),
		"value write":   n.Put("/v1/values/job", "value", "x", "token", token),
		"force release": forceRelease(n, lock, old.Token),
		"transfer":      n.AdminRequest("POST", election+"/transfer", "token", token),
	} {
		holders := response.Want(t, 412, "stale_token").Body.Holders
		listed := holders != nil || name == "token check"
		if listed && (len(holders) != 1 || holders[0].Owner != "web-1") {
			t.Errorf("%s: got %s, want web-1 or no list of holders", name, response)
		}
	}
}

// The message is stored in the revoked claim, which immediate=true removes.
func TestForceRelease_Renewal_HasMessageUnlessImmediate(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	for immediate, message := range map[string]string{"false": forceReason, "true": ""} {
		path := "/v1/locks/immediate-" + immediate
		held := n.Post(path, "ttl", "5m", "owner", "me").Want(t, 201).Body
		forceRelease(n, path, held.Token, "immediate", immediate).Want(t, 200)
		renewal := n.Put(path, "lease", held.Lease).Want(t, 410, "lease_ended")
		var problem api.Problem
		err := json.Unmarshal([]byte(renewal.RawBody), &problem)
		if err != nil || problem.Reason != "force_released" || problem.Message != message {
			t.Errorf("immediate=%s: got %s, want force_released with the message %q", immediate, renewal, message)
		}
		wantForceReleased(t, n, path, "me", held.Token)
	}
}

// TestForceRelease_NotifiesHolderAndAwaitsDeadline checks that the resource is not granted again before the former
// holder's deadline, because until then that holder may believe that it still holds it.
func TestForceRelease_NotifiesHolderAndAwaitsDeadline(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n, other, third := g.Nodes[0], g.Nodes[1], g.Nodes[2]
	type place struct{ kind, word string }
	places := []place{{"locks", "held"}, {"elections", "leading"}}
	testcluster.RunConcurrentSubtests(t, places, func(p place) string { return p.kind }, func(t *testing.T, p place) {
		runAttempts(t, func(t *testing.T, try *attempt) {
			ttl := try.scale(4 * time.Second)
			name := fmt.Sprint("job-", ttl)
			path := "/v1/" + p.kind + "/" + name
			hold := n.Hold(path, "ttl", ttl.String(), "owner", "old").WantStarted(try)
			held := wantFrame(try, hold, p.word)
			waiting := other.Hold(path, "ttl", "1h", "owner", "new").WantStarted(t)
			renewed := wantFrame(try, hold, "keepalive")
			forced := forceRelease(third, path, held.Token).Want(try, 200)
			if forced.Body.FreeIn > ttl.Milliseconds() || forced.Body.Owner != "old" || forced.Body.Token != held.Token {
				t.Errorf("%s", forced)
			}
			lost, more := hold.AwaitWithPreceding(testenv.Timeout, "lost")
			if p.kind == "elections" {
				n.Get("/health/leader/"+name).Want(t, 503, "not_leader")
			}
			next := waiting.Await(ttl+testenv.Timeout, p.word)
			wantAfterDeadline(t, path, lastDeadline(append([]testcluster.Frame{held, renewed}, more...)), next.ReceivedAt)
			free := forced.SentAt.Add(time.Duration(forced.Body.FreeIn) * time.Millisecond)
			if next.ReceivedAt.Before(free) {
				t.Errorf("granted %s earlier than free_in_ms promised", free.Sub(next.ReceivedAt))
			}
			wantIncreasing(t, held.Token, next.Token)

			if forced.Body.FreeIn <= 0 || lost.Reason != "force_released" || lost.Message != forceReason {
				try.Fatalf("got %s after %s, want a forced release with free_in_ms and its reason", lost, forced)
			}
			wantPrompt(t, g, highestTerm(g), forced.SentAt, lost.ReceivedAt, "notifying a holder that was forced out")
			_, err := hold.AwaitEnd(testenv.Timeout)
			testcluster.WantEOF(t, err)
			wantForceReleased(t, third, path, "old", held.Token)
		})
	})
}

// TestForceRelease_ReleasedOrImmediate_FreesEarly checks that the resource is freed immediately if the former holder
// releases or the administrator passes immediate=true.
func TestForceRelease_ReleasedOrImmediate_FreesEarly(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n, other, third := g.Nodes[0], g.Nodes[1], g.Nodes[2]
	for _, immediate := range []bool{false, true} {
		for path, word := range map[string]string{"/v1/locks/job": "held", "/v1/elections/chief": "leading"} {
			held := n.Post(path, "ttl", "5m", "owner", "old").Want(t, 201).Body
			waiting := other.Hold(path, "ttl", "1h", "owner", "new").WantStarted(t)
			waiting.Await(testenv.Timeout, "queued", "standby")
			term, from := highestTerm(g), time.Now()
			if immediate {
				forceRelease(third, path, held.Token, "immediate", "true").Want(t, 200)
			} else {
				forceRelease(third, path, held.Token).Want(t, 200)
				n.Put(path, "lease", held.Lease).Want(t, 410, "lease_ended")
				if a := n.Get(path).Want(t, 200); a.Body.State == "free" {
					t.Errorf("free before its deadline: %s", a)
				}
				if f := waiting.TakeBufferedFrames(); hasEvent(f, word) {
					t.Fatalf("%s: granted before the holder had let go: %v", path, f)
				}
				from = time.Now()
				n.Delete(path, "lease", held.Lease).Want(t, 200)
			}
			next := waiting.Await(testenv.Timeout, word)
			wantPrompt(t, g, term, from, next.ReceivedAt, fmt.Sprintf("the next grant of %s, immediate=%v", path, immediate))
			n.Put(path, "lease", held.Lease).Want(t, 410, "lease_ended")
			wantForceReleased(t, third, path, "old", held.Token)
			closed := time.Now()
			waiting.Close()
			testcluster.Eventually(t, testenv.Timeout, path+" to be free", func() error {
				if a := n.Get(path).Want(t, 200); len(a.Body.Holders) > 0 || a.Body.Leader != nil {
					return fmt.Errorf("%s after it was closed: %s", time.Since(closed), a)
				}
				return nil
			})
		}
	}
}
