//go:build e2e

package conformance

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// encodeName encodes a name for a command. It leaves no plus sign, so programs may use a decoder for paths or forms.
func encodeName(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

// TestClient_UTF8Name_ReachesExactlyThatResource uses each name in a pipeline, and in the paths of a lock, a value
// and an election.
func TestClient_UTF8Name_ReachesExactlyThatResource(t *testing.T) {
	forEachLanguage(t, func(f *fixture, p *program) {
		longest := p.lockName(strings.Repeat("é", 100))
		longest += strings.Repeat("x", 255-len(longest))
		names := []string{p.lockName("/a//../b/hold"), p.lockName(` a+b,c%2F?d#"e\`), p.lockName("🔒"), longest}
		for i, name := range names {
			holder, reader, leader := fmt.Sprint("holder-", i), fmt.Sprint("reader-", i), fmt.Sprint("leader-", i)
			p.acquire(holder, encodeName(name), longTTL)
			p.send("save", holder, "04")
			p.await(holder, "saved")
			if v, err := admin.New(f.competitor).GetValue(f.t.Context(), name); err != nil || v == nil {
				f.t.Errorf("%q has the value %v, %v", name, v, err)
			}
			p.send("holders", reader, encodeName(name))
			if got := p.await(reader, "holders").arg; !strings.Contains(got, fmt.Sprint(p.token(holder))) {
				f.t.Errorf("the holders of %q are %q, want the token %d", name, got, p.token(holder))
			}
			p.finish(holder)

			p.send("lead", leader, encodeName(name), longTTL, "value="+leader)
			f.awaitElection(name, leader, 0)
			p.send("leader", leader, encodeName(name))
			if got := p.await(leader, "leader").arg; got != leader {
				f.t.Errorf("the leader of %q is %q, want %q", name, got, leader)
			}
		}

		first, second := p.lockName("a,b"), p.lockName("c d")
		p.acquire("both", encodeName(first)+","+encodeName(second), longTTL)
		if a, b := f.holderCount(first), f.holderCount(second); a != 1 || b != 1 {
			f.t.Errorf("the locks have %d and %d holders, want one each", a, b)
		}
		p.finish("both")

		for i, name := range []string{".", "..", "a\nb", "a\u202eb", longest + "x"} {
			task := fmt.Sprint("invalid-", i)
			p.send("lock", task, encodeName(name), "-", longTTL)
			p.send("leader", task, encodeName(name))
			p.send("holders", task, encodeName(name))
			p.awaitCount(task, "invalid", 3)
		}
	})
}

// TestClient_ProxyDecodesPath_IsRejected checks that a client does not report on "aA" when asked for "a%41".
func TestClient_ProxyDecodesPath_IsRejected(t *testing.T) {
	t.Parallel()
	proxy := newReverseProxy(testcluster.Start(t, 1).Nodes[0].API)
	relay := startRelay(t, func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = strings.ReplaceAll(r.URL.Path, "%41", "A")
		proxy.ServeHTTP(w, r)
	})
	for _, p := range startAll(t, relay) {
		p.send("leader", "a", encodeName("a%41"))
		p.send("holders", "a", encodeName("a%41"))
		p.awaitCount("a", "invalid", 2)
	}
}
