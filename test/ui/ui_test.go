package ui

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// sidecarDownErrors are the errors that the browser reports for requests to a node that was killed or has not yet
// caught up after a restart.
var sidecarDownErrors = []string{"net::ERR_", "status of 503"}

// TestPage_ClusterChanges_UpdatesLive checks that the page shows grants, waiters, handoffs and lost locks, then the
// failure of the Raft leader, and then the failure of the page's own node.
func TestPage_ClusterChanges_UpdatesLive(t *testing.T) {
	g := chaos.Start(t, 3)
	leader := g.Leader()
	here, other := g.Others(leader)[0], g.Others(leader)[1]
	p := openPage(t, here, sidecarDownErrors...)
	p.shows("#headline", "Healthy: 3 voters; survives the loss of 1 voter")
	p.shows("#dots li[data-health=healthy]:has(.secondary:not(:empty))", leader.Name, "Raft leader")
	p.shows("#connection", "live")
	p.holds("document.querySelectorAll('#member-rows tr').length === 3")
	p.shows("#member-rows", leader.Name, "Voter, Raft leader", "healthy", "this sidecar")

	held := other.Post("/v1/locks/deploy", "owner", "web-0", "ttl", "60s").Want(t, 201)
	p.shows(rowSelector("lock", "deploy"), "web-0", strconv.FormatUint(held.Body.Token, 10))
	left := p.text(rowSelector("lock", "deploy") + " .time-left")
	chaos.Until(t, renderTimeout, "the time that is left to run down", func() error {
		if now := p.text(rowSelector("lock", "deploy") + " .time-left"); now == left {
			return fmt.Errorf("it is %s", now)
		}
		return nil
	})

	var wait sync.WaitGroup
	var next chaos.Answer
	wait.Go(func() { next = here.Post("/v1/locks/deploy", "owner", "web-1", "wait", "60s", "ttl", "60s") })
	p.holds(`document.querySelector("` + rowSelector("lock", "deploy") + `").lastChild.textContent === '1'`)
	p.shows("#client-rows", "deploy", "web-1", "queued at position 1")
	mustEvaluate[any](p, "document.querySelector(`"+rowSelector("lock", "deploy")+" a`).click()")
	p.shows("#detail", "deploy", "Waiting, in queue order", "web-1")
	mustEvaluate[any](p, "document.querySelector('.force summary').click()")
	p.shows("#detail code", "sidelock release --force deploy --token "+strconv.FormatUint(held.Body.Token, 10))
	p.holds("document.querySelectorAll('form:not(#key-form)').length === 0") // the page is read-only
	other.Delete("/v1/locks/deploy", "lease", held.Body.Lease).Want(t, 200)
	if wait.Wait(); next.Status != 201 || next.Body.Token <= held.Body.Token {
		t.Fatal(next)
	}
	p.shows(rowSelector("lock", "deploy"), "web-1", strconv.FormatUint(next.Body.Token, 10))
	p.shows("#feed", "released\ndeploy web-0", "granted\ndeploy web-1")
	p.shows("#detail .history:last-child", "released", "granted")

	hold := here.Hold("/v1/locks/import", "owner", "loader", "ttl", "5s")
	hold.Await(renderTimeout, "held")
	p.shows("#client-rows", "import", "loader", "held")
	forced := here.Get("/v1/locks/import").Want(t, 200).Body.Holders[0].Token
	mustEvaluate[any](p, "document.querySelector(`"+rowSelector("lock", "import")+" a`).click()")
	p.shows("#detail-title", "import")
	here.Admin("DELETE", fmt.Sprintf("/v1/locks/import/holders/%d", forced), "message", "stuck since noon").Want(t, 200)
	p.shows("#detail", "Recent losses", "force released", "stuck since noon")
	p.shows("#clients-lost", "force_released import loader", "stuck since noon", "token "+strconv.FormatUint(forced, 10))
	here.Post("/v1/elections/scheduler", "owner", "web-0", "value", "10.0.0.1:8080", "ttl", "60s").Want(t, 201)
	other.Post("/v1/elections/scheduler", "owner", "web-1", "value", "10.0.0.2:8080", "ttl", "60s").Want(t, 201)
	p.shows(rowSelector("election", "scheduler"), "web-0", "10.0.0.1:8080", "1")

	leader.Kill()
	p.shows("#headline", "Degraded: one more voter failure will cause quorum loss")
	p.shows("#health-details", leader.Name+" is unreachable")
	p.shows("#dots li[data-health=unreachable]", leader.Name, "unreachable")
	p.shows("#member-rows tr.unhealthy", leader.Name, "unreachable")
	p.shows("#cluster-count", "1 unreachable")
	p.shows("#feed", "cluster\n"+leader.Name+" is unreachable", "cluster\n"+g.Leader().Name+" is the Raft leader")
	p.shows("#announce", "Degraded: one more voter failure will cause quorum loss")
	other.Post("/v1/locks/after", "owner", "web-2", "ttl", "60s").Want(t, 201)
	p.shows(rowSelector("lock", "after"), "web-2")

	here.Pause()
	p.shows("#connection", "no response for")
	here.Resume()
	p.shows("#connection", "live")

	here.Kill()
	p.shows("#connection", "disconnected for")
	p.shows("#headline", here.Name+" is not responding")
	p.shows("#member-rows tr:has(.secondary:not(:empty))", here.Name, "unreachable")
	here.Start()
	p.shows("#connection", "live")
	p.shows("#headline", "Degraded: one more voter failure will cause quorum loss")
	other.Post("/v1/locks/again", "owner", "web-3", "ttl", "60s").Want(t, 201)
	p.shows("#feed", "granted\nagain web-3")

	here.Hold("/v1/locks/backup", "owner", "db-1", "ttl", "8s").Await(renderTimeout, "held")
	p.shows("#client-rows", "backup", "held")
	other.Kill()
	p.shows("#headline", "Unavailable: 1 of 3 voters reachable; quorum requires 2")
	p.shows("#client-rows", "backup", "in jeopardy: ")
	p.shows("#clients-count", "1 in jeopardy")
	p.shows("#lock-rows", "again", "web-3")

	// The remaining TTL is measured in cluster time, which has now stopped. The displayed value must not change,
	// however often the page refreshes it.
	p.shows("#health-details", "Locks and elections below are", "paused")
	p.shows("#connection", "connected, data is", "old")
	mustEvaluate[any](p, `window.shown = {left: new Set(), ages: new Set()};
		setInterval(() => {
			shown.left.add(document.querySelector("`+rowSelector("lock", "again")+` .time-left").innerText);
			shown.ages.add(document.querySelector("#health-details").innerText);
		}, 50)`)
	p.holds("shown.ages.size >= 4")
	if left := mustEvaluate[string](p, "[...shown.left].join()"); strings.Contains(left, ",") {
		t.Errorf("time ran while it stood still: %s", left)
	}
	p.shows("#clients-lost", "expired backup db-1", "could not be renewed: ") // known only to this node, not to the cluster
}

const xssPayload = `<img src=x onerror="window.hostile=1"><script>window.hostile=1</script>`

// TestPage_UntrustedText_IsEscaped injects HTML into owners, values, metadata and reasons, all of which any client
// can set.
func TestPage_UntrustedText_IsEscaped(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	held := n.Post("/v1/locks/a", "owner", xssPayload, "ttl", "60s", "metadata."+xssPayload, xssPayload).Want(t, 201)
	n.Post("/v1/elections/b", "owner", xssPayload, "value", xssPayload, "ttl", "60s", "metadata.k", xssPayload).Want(t, 201)
	n.Post("/v1/elections/b", "owner", xssPayload+"2", "value", xssPayload, "ttl", "60s").Want(t, 201)
	n.Hold("/v1/locks/c", "owner", xssPayload)
	p := openPage(t, n)
	elements := mustEvaluate[int](p, "document.querySelectorAll('img, script').length")
	p.shows(rowSelector("lock", "a"), xssPayload)
	p.shows(rowSelector("election", "b"), xssPayload)
	p.shows("#client-rows", xssPayload)
	for _, kind := range []string{"lock", "election"} {
		name := map[string]string{"lock": "a", "election": "b"}[kind]
		mustEvaluate[any](p, "document.querySelector(`"+rowSelector(kind, name)+" a`).click()")
		p.shows("#detail-title", name)
		p.shows("#detail", xssPayload, "token")
	}
	n.Admin("DELETE", fmt.Sprintf("/v1/locks/a/holders/%d", held.Body.Token), "message", xssPayload, "immediate",
		"true").Want(t, 200)
	p.shows("#feed", "force released\na", xssPayload)
	if now := mustEvaluate[int](p, "document.querySelectorAll('img, script').length"); now != elements {
		t.Errorf("%d elements of those kinds, there were %d", now, elements)
	}
	if mustEvaluate[bool](p, "'hostile' in window") {
		t.Error("text of a stranger ran")
	}
}

const apiKey = "a-key-of-somebody-on-call-0123456789abcdef"

func TestPage_APIKeyRequired_KeepsKeyInSessionStorage(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.yaml")
	if err := os.WriteFile(file, []byte("keys:\n  - {name: oncall, key: "+apiKey+", verbs: [read], prefixes: [web]}\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	n := chaos.Plan(t, 1, "--api-auth-file", file).Nodes[0]
	n.Start()
	n.AwaitReady()
	n.Admin("POST", "/v1/locks/web.a", "owner", "web-0", "ttl", "60s").Want(t, 201)
	n.Admin("POST", "/v1/locks/other", "owner", "web-0", "ttl", "60s").Want(t, 201)
	p := openPage(t, n, "401", "403")
	p.holds("document.querySelector('#key-dialog').open")
	p.shows("#connection", "needs an API key")

	p.press("not-a-key" + kb.Enter) // the key input has the focus
	p.shows("#key-error", "Unknown API key")
	p.press(apiKey + kb.Enter)
	p.shows(rowSelector("lock", "web.a"), "web-0")
	p.shows("#connection", "live")
	p.holds("!document.querySelector('#key-dialog').open")
	if shown := p.text("#lock-rows"); strings.Contains(shown, "other") {
		t.Errorf("the key reaches %q", shown)
	}
	if mustEvaluate[bool](p, "document.documentElement.outerHTML.includes('"+apiKey+
		"') || localStorage.length > 0 || document.cookie !== '' || location.href.includes('"+apiKey+"')") {
		t.Error("the key is where it does not belong")
	}
	p.do(chromedp.Reload())
	p.shows(rowSelector("lock", "web.a"), "web-0")

	// A late 401 response to a request with a different key must not invalidate the current key.
	mustEvaluate[any](p, `{
		const real = fetch, item = 'sidelock-api-key', right = sessionStorage.getItem(item);
		sessionStorage.setItem(item, 'another');
		window.late = [];
		window.fetch = async (to, how) => {
			if (how.headers.Authorization !== 'Bearer another') return real(to, how);
			sessionStorage.setItem(item, right);
			const answer = await real(to, how);
			late.push(answer.status);
			return answer;
		};
	}`)
	p.holds("late.includes(401)")
	n.Admin("POST", "/v1/locks/web.b", "owner", "web-1", "ttl", "60s").Want(t, 201)
	p.shows(rowSelector("lock", "web.b"), "web-1")
	if mustEvaluate[bool](p, "document.querySelector('#key-dialog').open") {
		t.Error("it asks for a key that it has")
	}

	mustEvaluate[any](p, "document.querySelector('#forget-key').click()")
	p.holds("document.querySelector('#key-dialog')?.open && sessionStorage.length === 0")
}

// TestPage_KeyboardOnly_IsUsable also checks that pagination and search keep the page usable with thousands of locks.
func TestPage_KeyboardOnly_IsUsable(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 2000)
	p := openPage(t, n)
	p.shows("#locks-count", "2000")
	p.shows("#locks ~ .pages", "1 to 50 of 2000")
	p.holds("document.querySelectorAll('#lock-rows tr').length === 50")
	p.shows("#headline", "Healthy: single-node cluster")

	focused := func(selector string) { t.Helper(); p.holds("document.activeElement.matches(\"" + selector + "\")") }
	p.press(kb.Tab)
	focused("a.skip")
	p.holds(
		"document.activeElement.getBoundingClientRect().top >= 0 && getComputedStyle(document.activeElement).outlineStyle !== 'none'")
	p.press(kb.Enter + kb.Tab)
	focused(rowSelector("lock", "job-0000") + " a")
	p.holds("getComputedStyle(document.activeElement).outlineStyle !== 'none'")
	p.press(kb.Enter)
	focused("#detail-title")
	p.shows("#detail", "job-0000", "batch")
	p.press(kb.Tab + kb.Tab + kb.Enter + kb.Tab) // Close, then the summary, which opens, then Copy
	p.holds("document.querySelector('.force').open && document.activeElement.textContent === 'Copy'")
	p.press(kb.Escape)
	focused(rowSelector("lock", "job-0000") + " a")
	p.holds("document.querySelector('#detail').hidden")
	p.press(kb.Enter)
	focused("#detail-title")
	mustEvaluate[any](p, "history.back()")
	focused(rowSelector("lock", "job-0000") + " a")
	p.holds("document.querySelector('#detail').hidden")

	mustEvaluate[any](p, "document.querySelector('#locks ~ .pages button:last-child').focus()")
	p.press(kb.Enter)
	p.shows("#locks ~ .pages", "51 to 100 of 2000")
	p.shows("#lock-rows", "job-0050")
	focused("#locks")

	p.strike("/")
	focused("#search")
	p.press("b-0123")
	p.holds("document.querySelectorAll('#lock-rows tr').length === 1")
	p.shows("#lock-rows", "job-0123")
	p.holds("location.search === '?search=b-0123'")
	p.press("*")
	p.shows("#locks-none", "No locks with “b-0123*” in the name or the owner")
}

// TestPage_HiddenTabs_ReleaseConnections checks that hidden tabs close their event streams. A browser allows six
// connections per host, and each open stream occupies one.
func TestPage_HiddenTabs_ReleaseConnections(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	first := openPage(t, n)
	first.shows("#connection", "live")
	n.Post("/v1/locks/before", "owner", "web-0", "ttl", "10m").Want(t, 201)
	first.shows("#feed", "granted\nbefore web-0")
	last := first
	for range 7 {
		last.inSight(false)
		last = first.beside(n)
		last.shows("#connection", "live")
	}
	n.Post("/v1/locks/meanwhile", "owner", "web-1", "ttl", "10m").Want(t, 201)
	last.shows("#feed", "granted\nmeanwhile web-1")
	last.inSight(false)
	first.inSight(true)
	first.shows("#feed", "granted\nmeanwhile web-1", "granted\nbefore web-0")
	first.holds("document.querySelectorAll('#feed li').length === 2")
}

// TestFeed_StreamErrorOrGap_IsReported checks that the feed explains why no events arrive from a reachable node, and
// marks where events are missing.
func TestFeed_StreamErrorOrGap_IsReported(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows("#feed", "granted\na web-0")

	streams := func(status int, body string) {
		t.Helper()
		mustEvaluate[any](p, fmt.Sprintf(`{
			window.real ??= fetch;
			window.asked = [];
			window.fetch = (to, how) => {
				if (!to.startsWith('v1/events')) return real(to, how);
				asked.push(Number(/after=([0-9]+)[.]0/.exec(to)?.[1]));
				return Promise.resolve(new Response(%q, {status: %d}));
			};
		}`, body, status))
		p.inSight(false)
		p.inSight(true)
	}
	streams(429, `{"status": 429, "code": "too_many_requests", "detail": "this sidecar has its limit of open streams"}`)
	p.shows("#feed-error", "This sidecar has its limit of open streams (too_many_requests)")
	p.shows("#connection", "live")
	p.shows("#feed", "granted\na web-0")

	streams(200, `{"event":"state","index":9,"locks":[],"elections":[],"more":true}`+"\n"+
		`{"event":"state","id":"10.0","index":9,"locks":[],"elections":[],"more":false}`+"\n")
	p.shows("#feed", "Events are missing here: the sidecar no longer retains them.\n", "granted\na web-0")
	p.holds("document.querySelector('#feed-error').hidden")
	// The state spanned several messages, and the page needs none of it. It requests only later events instead, and
	// accepts the state if it is sent again.
	granted := n.Get("/v1/locks/a").Want(t, 200).Body.Index
	p.holds(fmt.Sprintf("asked.length > 2 && asked[1] > %d && asked[2] === 10", granted))
	p.holds("document.querySelectorAll('#feed .gap').length === 1")
}

// TestFeed_HoveredOrFocused_Pauses checks that entries do not move while the user is about to click one.
func TestFeed_HoveredOrFocused_Pauses(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows("#feed", "granted\na web-0")
	for name, how := range map[string][2]string{
		"b": {"document.querySelector('#feed').dispatchEvent(new PointerEvent('pointerenter', {pointerType: 'mouse'}))", "document.querySelector('#feed').dispatchEvent(new PointerEvent('pointerleave', {pointerType: 'mouse'}))"},
		"c": {"document.querySelector('#feed a').focus()", "document.activeElement.blur()"},
	} {
		mustEvaluate[any](p, how[0])
		n.Post("/v1/locks/"+name, "owner", "web-1", "ttl", "10m").Want(t, 201)
		p.shows("#feed-count", "1 event pending until you leave the list")
		if shown := p.text("#feed"); strings.Contains(shown, "granted\n"+name+" web-1") {
			t.Errorf("it moved: %s", shown)
		}
		mustEvaluate[any](p, how[1])
		p.shows("#feed", "granted\n"+name+" web-1")
		p.holds("document.querySelector('#feed-count').textContent === ''")
	}
}

// TestPage_ServerVersionChanges_Reloads covers a page that stays open while its node is upgraded.
func TestPage_ServerVersionChanges_Reloads(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	p.shows("#connection", "live")
	mustEvaluate[any](p, `{
		const real = fetch;
		window.before = true;
		window.fetch = async (to, how) => {
			const answer = await real(to, how);
			if (!to.startsWith('v1/cluster')) return answer;
			const body = await answer.json();
			body.node.version = 'another';
			return new Response(JSON.stringify(body), {status: 200});
		};
	}`)
	p.holds("window.before === undefined")
	p.shows("#connection", "live")
}

// TestEmptyPage_CurlExample_AcquiresLock runs the command that the page shows when there are no locks.
func TestEmptyPage_CurlExample_AcquiresLock(t *testing.T) {
	testenv.Require(t, "curl")
	n := chaos.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	p.shows("#example-curl", "curl -d ttl=60s http://"+n.API+"/v1/locks/my-lock")
	if out, err := exec.Command("sh", "-c", p.text("#example-curl")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.shows("#lock-rows", "my-lock")
	p.holds("document.querySelector('#empty-state').hidden")
}

func TestDetail_LockHasValue_ShowsVersionAndSize(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	held := n.Post("/v1/locks/import", "owner", "web-0", "ttl", "1h").Want(t, 201)
	p := openPage(t, n)
	p.shows(rowSelector("lock", "import"), "web-0")
	mustEvaluate[any](p, "document.querySelector(`"+rowSelector("lock", "import")+" a`).click()")
	p.shows("#detail", "import", "web-0")
	n.Put("/v1/values/import", "value", "row 4 of 9", "token", strconv.FormatUint(held.Body.Token, 10)).Want(t, 200)
	p.shows("#detail", "Stored value: 10 bytes, version ", "value stored web-0")
	p.holds("!document.body.textContent.includes('row 4 of 9')")
	n.Delete("/v1/values/import").Want(t, 200)
	p.shows("#detail", "value deleted")
	p.holds("!document.querySelector('#detail').textContent.includes('Stored value')")
}

func TestForcedRelease_DisplayedCommands_FreeLock(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	n.Post("/v1/locks/nightly", "owner", "web-0", "ttl", "1h").Want(t, 201)
	n.Post("/v1/elections/boss", "owner", "web-0", "value", "x", "ttl", "1h").Want(t, 201)
	run := func(line string) string {
		t.Helper()
		cmd := exec.Command("sh", "-c", line)
		cmd.Env = []string{"PATH=" + filepath.Dir(chaos.Binary()) + ":" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v: %s", line, err, out)
		}
		return string(out)
	}
	p := openPage(t, n)
	for _, c := range []struct{ kind, name, noLongerHeld string }{
		{"lock", "nightly", "free"}, {"election", "boss", "no leader"},
	} {
		p.shows(rowSelector(c.kind, c.name), "web-0")
		mustEvaluate[any](p, "document.querySelector(`"+rowSelector(c.kind, c.name)+" a`).click()")
		p.shows("#detail-title", c.name)
		p.holds("document.querySelectorAll('#detail .force').length === 1")
		mustEvaluate[any](p, "document.querySelector('.force summary').click()")
		commands := mustEvaluate[[]string](p, "[...document.querySelectorAll('#detail .force code')].map(c => c.innerText)")
		if len(commands) != 2 {
			t.Fatalf("%q", commands)
		}
		if output := run(commands[0]); !strings.Contains(output, "free when the holder releases it, in 59m") {
			t.Errorf("%s\n%s", commands[0], output)
		}
		p.shows("#detail .tag", "force_released")
		if output := run(commands[1]); !strings.Contains(output, "free now") {
			t.Errorf("%s\n%s", commands[1], output)
		}
		p.shows("#detail .state", c.noLongerHeld)
	}
}

func TestForcedRelease_HolderIsProcess_ShowsKill(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	n.Post("/v1/locks/nightly", "owner", "web-2:30728", "ttl", "1h").Want(t, 201)
	n.Post("/v1/locks/report", "owner", "web-2:30729", "ttl", "1h", "metadata.command", "report.sh").Want(t, 201)
	p := openPage(t, n)
	for name, how := range map[string][]string{
		"nightly": {"kill it and its child processes on web-2:", "kill -9 30728"},
		"report":  {"sidelock will terminate report.sh on web-2 itself. Do not kill sidelock"},
	} {
		p.shows(rowSelector("lock", name), "web-2")
		mustEvaluate[any](p, "document.querySelector(`"+rowSelector("lock", name)+" a`).click()")
		p.shows("#detail-title", name)
		p.holds("document.querySelectorAll('#detail .force').length === 1")
		mustEvaluate[any](p, "document.querySelector('.force summary').click()")
		p.shows("#detail .force", how...)
	}
	p.holds("!document.querySelector('#detail .force').innerText.includes('kill -9 30729')")
}

// TestDetail_ManyHoldersAndWaiters_TruncatesLists checks that long lists do not push the other lock details or the
// cluster status out of view.
func TestDetail_ManyHoldersAndWaiters_TruncatesLists(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	for i := range 120 {
		n.Post("/v1/locks/a", "owner", fmt.Sprintf("reader-%d", i), "mode", "shared", "ttl", "10m").Want(t, 201)
	}
	for i := range 120 {
		n.Hold("/v1/locks/a", "owner", fmt.Sprintf("writer-%d", i))
	}
	p := openPage(t, n)
	p.shows(rowSelector("lock", "a"), "and 119 more, shared", "120")
	mustEvaluate[any](p, "document.querySelector(`"+rowSelector("lock", "a")+" a`).click()")
	p.shows("#detail .state", "the first 100 of 120 holders are shown", "the first 100 of 120 waiting are shown")
	p.holds(
		"document.querySelectorAll('.holders > li').length === 100 && document.querySelectorAll('.queue > li').length === 100")
	p.holds("document.querySelector('.queue').scrollHeight > document.querySelector('.queue').clientHeight + 1000")
	p.holds("document.querySelector('#cluster').getBoundingClientRect().top < innerHeight")
}

// TestPage_OnProxy_ShowsClusterState checks the page of a proxy. Having no replica is normal and must not be reported
// as a problem, but an unreachable cluster must be.
func TestPage_OnProxy_ShowsClusterState(t *testing.T) {
	g := chaos.Start(t, 1)
	n := g.Nodes[0]
	proxy := g.Add("web-7", append([]string{"--role", "proxy", "--bootstrap-expect", "1"}, chaos.Join(n)...)...)
	proxy.Start()
	proxy.AwaitReady()
	// These requests are expected to fail without a Raft leader, unlike those with consistency=local.
	p := openPage(t, proxy, "v1/locks?page_size=1000)", "v1/elections?page_size=1000)")
	p.shows("#member-rows", "web-7", "Proxy")
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows(rowSelector("lock", "a"), "web-0")
	p.shows("#feed", "granted\na web-0")
	n.Pause()
	p.shows("#notice", "No Raft leader")
	p.shows("#health-details", "Locks and elections below are")
	p.shows(rowSelector("lock", "a"), "web-0")
}

// acquireMany acquires count locks concurrently, as many independent clients would.
func acquireMany(t *testing.T, n *chaos.Node, count int) {
	t.Helper()
	names := make(chan string)
	var work sync.WaitGroup
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: time.Minute}
	for range 64 {
		work.Go(func() {
			for name := range names {
				resp, err := client.Post("http://"+n.API+"/v1/locks/"+name+"?owner=batch&ttl=10m", "", nil)
				if err != nil || resp.StatusCode != http.StatusCreated {
					t.Errorf("%s: %v %v", name, resp, err)
					continue
				}
				resp.Body.Close()
			}
		})
	}
	for i := range count {
		names <- fmt.Sprintf("job-%04d", i)
	}
	close(names)
	work.Wait()
}

// TestSearch_ManyLocks_FindsPartOfNameOrOwner also checks that all locks are counted and that those with waiters are
// listed first.
func TestSearch_ManyLocks_FindsPartOfNameOrOwner(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 300)
	n.Post("/v1/locks/zebra", "owner", "stripes@web-7", "ttl", "10m").Want(t, 201)
	n.Hold("/v1/locks/zebra", "owner", "next").Await(renderTimeout, "queued")
	p := openPage(t, n)
	p.shows("#locks-count", "301, 1 with waiters")
	p.shows("#lock-rows tr:first-child", "zebra")
	for _, text := range []string{"ebr", "TRIPES", "web-7"} {
		mustEvaluate[any](p, "{const s = document.querySelector('#search'); s.value = ''; s.focus()}")
		p.press(text)
		p.shows("#locks-count", "1 of 301")
		p.shows("#lock-rows", "zebra")
		p.shows("#feed", "granted\nzebra stripes@web-7")
		p.holds("[...document.querySelectorAll('#feed li:not([hidden])')].every(li => li.innerText.includes('zebra'))")
	}
	mustEvaluate[any](p, "{const s = document.querySelector('#search'); s.value = ''; s.dispatchEvent(new Event('input'))}")
	p.holds("document.querySelectorAll('#feed li:not([hidden])').length === 15")
	mustEvaluate[any](p, "document.querySelector('#feed-more').click()")
	p.holds("document.querySelectorAll('#feed li:not([hidden])').length > 250")
}

// TestSearch_BeyondLoadLimit_FindsByPrefix checks that the page queries the node for locks beyond those that it has
// loaded.
func TestSearch_BeyondLoadLimit_FindsByPrefix(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 5100)
	p := openPage(t, n)
	p.shows("#locks-count", "more than 5000")
	p.strike("/")
	p.press("job-509")
	p.shows("#locks-count", "10 of more than 5000")
	p.shows("#lock-rows", "job-5090", "job-5099")
}
