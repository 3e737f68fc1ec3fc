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

// lostSidecar is what a browser says of requests to a process that was killed, and to one that has
// not caught up since.
var lostSidecar = []string{"net::ERR_", "status of 503"}

// TestPageTellsWhatHappensAsItHappens: grants, waiters, hand-overs, losses; a Raft leader that
// dies, and then the page's own sidecar.
func TestPageTellsWhatHappensAsItHappens(t *testing.T) {
	g := chaos.Start(t, 3)
	leader := g.Leader()
	here, other := g.Others(leader)[0], g.Others(leader)[1]
	p := open(t, here, lostSidecar...)
	p.shows("#headline", "Healthy: 3 voters; survives the loss of 1 voter")
	p.shows("#dots li[data-health=healthy]:has(.also:not(:empty))", leader.Name, "Raft leader")
	p.shows("#link", "live")
	p.holds("document.querySelectorAll('#member-rows tr').length === 3")
	p.shows("#member-rows", leader.Name, "Voter, Raft leader", "healthy", "this sidecar")

	held := other.Post("/v1/locks/deploy", "owner", "web-0", "ttl", "60s").Want(t, 201)
	p.shows(row("lock", "deploy"), "web-0", strconv.FormatUint(held.Body.Token, 10))
	left := p.text(row("lock", "deploy") + " .left")
	chaos.Until(t, seenWithin, "the time that is left to run down", func() error {
		if now := p.text(row("lock", "deploy") + " .left"); now == left {
			return fmt.Errorf("it is %s", now)
		}
		return nil
	})

	var wait sync.WaitGroup
	var next chaos.Answer
	wait.Go(func() { next = here.Post("/v1/locks/deploy", "owner", "web-1", "wait", "60s", "ttl", "60s") })
	p.holds(`document.querySelector("` + row("lock", "deploy") + `").lastChild.textContent === '1'`)
	p.shows("#kept-rows", "deploy", "web-1", "waiting, number 1 in line")
	look[any](p, "document.querySelector(`"+row("lock", "deploy")+" a`).click()")
	p.shows("#detail", "deploy", "Waiting, next one first", "web-1")
	look[any](p, "document.querySelector('.force summary').click()")
	p.shows("#detail code", "sidelock release --force deploy --token "+strconv.FormatUint(held.Body.Token, 10))
	p.holds("document.querySelectorAll('form:not(#key-form)').length === 0") // nothing here changes anything
	other.Delete("/v1/locks/deploy", "lease", held.Body.Lease).Want(t, 200)
	if wait.Wait(); next.Status != 201 || next.Body.Token <= held.Body.Token {
		t.Fatal(next)
	}
	p.shows(row("lock", "deploy"), "web-1", strconv.FormatUint(next.Body.Token, 10))
	p.shows("#feed", "released\ndeploy web-0", "granted\ndeploy web-1")
	p.shows("#detail .past:last-child", "released", "granted")

	hold := here.Hold("/v1/locks/import", "owner", "loader", "ttl", "5s")
	hold.Await(seenWithin, "held")
	p.shows("#kept-rows", "import", "loader", "held")
	forced := here.Get("/v1/locks/import").Want(t, 200).Body.Holders[0].Token
	look[any](p, "document.querySelector(`"+row("lock", "import")+" a`).click()")
	p.shows("#detail-title", "import")
	here.Admin("DELETE", fmt.Sprintf("/v1/locks/import/holders/%d", forced), "reason", "stuck since noon").Want(t, 200)
	p.shows("#detail", "Recent losses", "forced", "stuck since noon")
	p.shows("#kept-lost", "forced import loader", "stuck since noon", "token "+strconv.FormatUint(forced, 10))
	here.Post("/v1/elections/scheduler", "owner", "web-0", "value", "10.0.0.1:8080", "ttl", "60s").Want(t, 201)
	other.Post("/v1/elections/scheduler", "owner", "web-1", "value", "10.0.0.2:8080", "ttl", "60s").Want(t, 201)
	p.shows(row("election", "scheduler"), "web-0", "10.0.0.1:8080", "1")

	leader.Kill()
	p.shows("#headline", "At risk: if one more voter is lost, the group stops")
	p.shows("#because", leader.Name+" is unreachable")
	p.shows("#dots li[data-health=unreachable]", leader.Name, "unreachable")
	p.shows("#member-rows tr.away", leader.Name, "unreachable")
	p.shows("#group-count", "1 unreachable")
	p.shows("#feed", "group\n"+leader.Name+" is unreachable", "group\n"+g.Leader().Name+" is the Raft leader")
	p.shows("#announce", "At risk: if one more voter is lost, the group stops")
	other.Post("/v1/locks/after", "owner", "web-2", "ttl", "60s").Want(t, 201)
	p.shows(row("lock", "after"), "web-2")

	here.Pause()
	p.shows("#link", "no answer for")
	here.Resume()
	p.shows("#link", "live")

	here.Kill()
	p.shows("#link", "disconnected for")
	p.shows("#headline", here.Name+" does not answer")
	p.shows("#member-rows tr:has(.also:not(:empty))", here.Name, "unreachable")
	here.Start()
	p.shows("#link", "live")
	p.shows("#headline", "At risk: if one more voter is lost, the group stops")
	other.Post("/v1/locks/again", "owner", "web-3", "ttl", "60s").Want(t, 201)
	p.shows("#feed", "granted\nagain web-3")

	here.Hold("/v1/locks/backup", "owner", "db-1", "ttl", "8s").Await(seenWithin, "held")
	p.shows("#kept-rows", "backup", "held")
	other.Kill()
	p.shows("#headline", "Stopped: 1 of 3 voters can be reached, and 2 are needed")
	p.shows("#kept-rows", "backup", "in jeopardy: ")
	p.shows("#kept-count", "1 in jeopardy")
	p.shows("#lock-rows", "again", "web-3")

	// Time that is left is cluster time, which stands still now: so does it here, however often that
	// is read anew.
	p.shows("#because", "Locks and elections below are", "paused")
	p.shows("#link", "connected, data is", "old")
	look[any](p, `window.shown = {left: new Set(), ages: new Set()};
		setInterval(() => {
			shown.left.add(document.querySelector("`+row("lock", "again")+` .left").innerText);
			shown.ages.add(document.querySelector("#because").innerText);
		}, 50)`)
	p.holds("shown.ages.size >= 4")
	if left := look[string](p, "[...shown.left].join()"); strings.Contains(left, ",") {
		t.Errorf("time ran while it stood still: %s", left)
	}
	p.shows("#kept-lost", "expired backup db-1", "could not be renewed: ") // of which the group will know nothing
}

const hostile = `<img src=x onerror="window.hostile=1"><script>window.hostile=1</script>`

// TestTextOfStrangersStaysText: owners, values, metadata and reasons are anybody's.
func TestTextOfStrangersStaysText(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	held := n.Post("/v1/locks/a", "owner", hostile, "ttl", "60s", "metadata."+hostile, hostile).Want(t, 201)
	n.Post("/v1/elections/b", "owner", hostile, "value", hostile, "ttl", "60s", "metadata.k", hostile).Want(t, 201)
	n.Post("/v1/elections/b", "owner", hostile+"2", "value", hostile, "ttl", "60s").Want(t, 201)
	n.Hold("/v1/locks/c", "owner", hostile)
	p := open(t, n)
	elements := look[int](p, "document.querySelectorAll('img, script').length")
	p.shows(row("lock", "a"), hostile)
	p.shows(row("election", "b"), hostile)
	p.shows("#kept-rows", hostile)
	for _, kind := range []string{"lock", "election"} {
		name := map[string]string{"lock": "a", "election": "b"}[kind]
		look[any](p, "document.querySelector(`"+row(kind, name)+" a`).click()")
		p.shows("#detail-title", name)
		p.shows("#detail", hostile, "token")
	}
	n.Admin("DELETE", fmt.Sprintf("/v1/locks/a/holders/%d", held.Body.Token), "reason", hostile, "immediate",
		"true").Want(t, 200)
	p.shows("#feed", "forced\na", hostile)
	if now := look[int](p, "document.querySelectorAll('img, script').length"); now != elements {
		t.Errorf("%d elements of those kinds, there were %d", now, elements)
	}
	if look[bool](p, "'hostile' in window") {
		t.Error("text of a stranger ran")
	}
}

const apiKey = "a-key-of-somebody-on-call-0123456789abcdef"

// TestPageAsksForAKeyAndKeepsItInItsTab.
func TestPageAsksForAKeyAndKeepsItInItsTab(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.yaml")
	if err := os.WriteFile(file, []byte("keys:\n  - {name: oncall, key: "+apiKey+", verbs: [read], prefixes: [web]}\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	n := chaos.Plan(t, 1, "--api-access-file", file).Nodes[0]
	n.Start()
	n.AwaitReady()
	n.Admin("POST", "/v1/locks/web.a", "owner", "web-0", "ttl", "60s").Want(t, 201)
	n.Admin("POST", "/v1/locks/other", "owner", "web-0", "ttl", "60s").Want(t, 201)
	p := open(t, n, "401", "403")
	p.holds("document.querySelector('#ask-key').open")
	p.shows("#link", "needs an API key")

	p.press("not-a-key" + kb.Enter) // the focus is there
	p.shows("#key-wrong", "does not know the API key")
	p.press(apiKey + kb.Enter)
	p.shows(row("lock", "web.a"), "web-0")
	p.shows("#link", "live")
	p.holds("!document.querySelector('#ask-key').open")
	if shown := p.text("#lock-rows"); strings.Contains(shown, "other") {
		t.Errorf("the key reaches %q", shown)
	}
	if look[bool](p, "document.documentElement.outerHTML.includes('"+apiKey+
		"') || localStorage.length > 0 || document.cookie !== '' || location.href.includes('"+apiKey+"')") {
		t.Error("the key is where it does not belong")
	}
	p.do(chromedp.Reload())
	p.shows(row("lock", "web.a"), "web-0")

	// An answer that comes late, to what was asked with another key, says nothing of this one.
	look[any](p, `{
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
	p.shows(row("lock", "web.b"), "web-1")
	if look[bool](p, "document.querySelector('#ask-key').open") {
		t.Error("it asks for a key that it has")
	}

	look[any](p, "document.querySelector('#forget').click()")
	p.holds("document.querySelector('#ask-key')?.open && sessionStorage.length === 0")
}

// TestPageIsUsedByKeyboardAlone, and does not drown in names.
func TestPageIsUsedByKeyboardAlone(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 2000)
	p := open(t, n)
	p.shows("#locks-count", "2000")
	p.shows("#locks ~ .pages", "1 to 50 of 2000")
	p.holds("document.querySelectorAll('#lock-rows tr').length === 50")
	p.shows("#headline", "Healthy: a group of one")

	focused := func(selector string) { t.Helper(); p.holds("document.activeElement.matches(\"" + selector + "\")") }
	p.press(kb.Tab)
	focused("a.skip")
	p.holds(
		"document.activeElement.getBoundingClientRect().top >= 0 && getComputedStyle(document.activeElement).outlineStyle !== 'none'")
	p.press(kb.Enter + kb.Tab)
	focused(row("lock", "job-0000") + " a")
	p.holds("getComputedStyle(document.activeElement).outlineStyle !== 'none'")
	p.press(kb.Enter)
	focused("#detail-title")
	p.shows("#detail", "job-0000", "batch")
	p.press(kb.Tab + kb.Tab + kb.Enter + kb.Tab) // Close, then the summary, which opens, then Copy
	p.holds("document.querySelector('.force').open && document.activeElement.textContent === 'Copy'")
	p.press(kb.Escape)
	focused(row("lock", "job-0000") + " a")
	p.holds("document.querySelector('#detail').hidden")
	p.press(kb.Enter)
	focused("#detail-title")
	look[any](p, "history.back()")
	focused(row("lock", "job-0000") + " a")
	p.holds("document.querySelector('#detail').hidden")

	look[any](p, "document.querySelector('#locks ~ .pages button:last-child').focus()")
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

// TestTabsOutOfSightLeaveTheConnectionsToTheOneInSight: a browser has six to a sidecar, and a
// stream takes one for as long as it lasts.
func TestTabsOutOfSightLeaveTheConnectionsToTheOneInSight(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	first := open(t, n)
	first.shows("#link", "live")
	n.Post("/v1/locks/before", "owner", "web-0", "ttl", "10m").Want(t, 201)
	first.shows("#feed", "granted\nbefore web-0")
	last := first
	for range 7 {
		last.inSight(false)
		last = first.beside(n)
		last.shows("#link", "live")
	}
	n.Post("/v1/locks/meanwhile", "owner", "web-1", "ttl", "10m").Want(t, 201)
	last.shows("#feed", "granted\nmeanwhile web-1")
	last.inSight(false)
	first.inSight(true)
	first.shows("#feed", "granted\nmeanwhile web-1", "granted\nbefore web-0")
	first.holds("document.querySelectorAll('#feed li').length === 2")
}

// TestFeedSaysWhatItDoesNotKnow: why nothing comes, though the sidecar answers, and where something
// is missing.
func TestFeedSaysWhatItDoesNotKnow(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := open(t, n)
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows("#feed", "granted\na web-0")

	streams := func(status int, body string) {
		t.Helper()
		look[any](p, fmt.Sprintf(`{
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
	streams(429, `{"status": 429, "code": "sidecar_full", "detail": "this sidecar has its limit of open streams"}`)
	p.shows("#feed-trouble", "This sidecar has its limit of open streams (sidecar_full)")
	p.shows("#link", "live")
	p.shows("#feed", "granted\na web-0")

	streams(200, `{"event":"state","index":9,"locks":[],"elections":[],"more":true}`+"\n"+
		`{"event":"state","id":"10.0","index":9,"locks":[],"elections":[],"more":false}`+"\n")
	p.shows("#feed", "Events are missing here: the sidecar no longer remembers them.\n", "granted\na web-0")
	p.holds("document.querySelector('#feed-trouble').hidden")
	// It was a large one, of which the page wants nothing: it asks for what happens from then on, and
	// once more takes what it gets.
	granted := n.Get("/v1/locks/a").Want(t, 200).Body.Index
	p.holds(fmt.Sprintf("asked.length > 2 && asked[1] > %d && asked[2] === 10", granted))
	p.holds("document.querySelectorAll('#feed .gap').length === 1")
}

// TestFeedStandsStillUnderAMouseAndTheFocus: nothing is clicked that has just taken the place of
// something else.
func TestFeedStandsStillUnderAMouseAndTheFocus(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := open(t, n)
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows("#feed", "granted\na web-0")
	for name, how := range map[string][2]string{
		"b": {"document.querySelector('#feed').dispatchEvent(new PointerEvent('pointerenter', {pointerType: 'mouse'}))", "document.querySelector('#feed').dispatchEvent(new PointerEvent('pointerleave', {pointerType: 'mouse'}))"},
		"c": {"document.querySelector('#feed a').focus()", "document.activeElement.blur()"},
	} {
		look[any](p, how[0])
		n.Post("/v1/locks/"+name, "owner", "web-1", "ttl", "10m").Want(t, 201)
		p.shows("#feed-count", "1 event to come when you leave the list")
		if shown := p.text("#feed"); strings.Contains(shown, "granted\n"+name+" web-1") {
			t.Errorf("it moved: %s", shown)
		}
		look[any](p, how[1])
		p.shows("#feed", "granted\n"+name+" web-1")
		p.holds("document.querySelector('#feed-count').textContent === ''")
	}
}

// TestPageOfAnotherReleaseIsReadAnew: a page that is left open outlives an upgrade of its sidecar.
func TestPageOfAnotherReleaseIsReadAnew(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	p := open(t, n)
	p.shows("#link", "live")
	look[any](p, `{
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
	p.shows("#link", "live")
}

// TestEmptyPage_FirstCurl_TakesALock runs the command that the page shows before there is any lock.
func TestEmptyPage_FirstCurl_TakesALock(t *testing.T) {
	testenv.Require(t, "curl")
	n := chaos.Start(t, 1).Nodes[0]
	p := open(t, n)
	p.shows("#first-curl", "curl -d ttl=60s http://"+n.API+"/v1/locks/my-lock")
	if out, err := exec.Command("sh", "-c", p.text("#first-curl")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.shows("#lock-rows", "my-lock")
	p.holds("document.querySelector('#first').hidden")
}

// TestForcedRelease_CommandsOfThePage_FreeTheLock runs both commands as the page shows them.
func TestDetail_LockHasValue_ShowsVersionAndSize(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	held := n.Post("/v1/locks/import", "owner", "web-0", "ttl", "1h").Want(t, 201)
	p := open(t, n)
	p.shows(row("lock", "import"), "web-0")
	look[any](p, "document.querySelector(`"+row("lock", "import")+" a`).click()")
	p.shows("#detail", "import", "web-0")
	n.Put("/v1/values/import", "value", "row 4 of 9", "token", strconv.FormatUint(held.Body.Token, 10)).Want(t, 200)
	p.shows("#detail", "It has a value of 10 bytes, version ", "value stored web-0")
	p.holds("!document.body.textContent.includes('row 4 of 9')")
	n.Delete("/v1/values/import").Want(t, 200)
	p.shows("#detail", "value deleted")
	p.holds("!document.querySelector('#detail').textContent.includes('It has a value')")
}

func TestForcedRelease_CommandsOfThePage_FreeTheLock(t *testing.T) {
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
	p := open(t, n)
	for _, c := range []struct{ kind, name, noLongerHeld string }{
		{"lock", "nightly", "free"}, {"election", "boss", "no leader"},
	} {
		p.shows(row(c.kind, c.name), "web-0")
		look[any](p, "document.querySelector(`"+row(c.kind, c.name)+" a`).click()")
		p.shows("#detail-title", c.name)
		p.holds("document.querySelectorAll('#detail .force').length === 1")
		look[any](p, "document.querySelector('.force summary').click()")
		commands := look[[]string](p, "[...document.querySelectorAll('#detail .force code')].map(c => c.innerText)")
		if len(commands) != 2 {
			t.Fatalf("%q", commands)
		}
		if said := run(commands[0]); !strings.Contains(said, "free when the holder releases it, in 59m") {
			t.Errorf("%s\n%s", commands[0], said)
		}
		p.shows("#detail .tag", "forced")
		if said := run(commands[1]); !strings.Contains(said, "free now") {
			t.Errorf("%s\n%s", commands[1], said)
		}
		p.shows("#detail .state", c.noLongerHeld)
	}
}

func TestForcedRelease_HolderIsProcess_ShowsKill(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	n.Post("/v1/locks/nightly", "owner", "web-2:30728", "ttl", "1h").Want(t, 201)
	n.Post("/v1/locks/report", "owner", "web-2:30729", "ttl", "1h", "metadata.command", "report.sh").Want(t, 201)
	p := open(t, n)
	for name, how := range map[string][]string{
		"nightly": {"end it on web-2, and what it has started:", "kill -9 30728"},
		"report":  {"sidelock ends report.sh on web-2 itself. Do not kill sidelock"},
	} {
		p.shows(row("lock", name), "web-2")
		look[any](p, "document.querySelector(`"+row("lock", name)+" a`).click()")
		p.shows("#detail-title", name)
		p.holds("document.querySelectorAll('#detail .force').length === 1")
		look[any](p, "document.querySelector('.force summary').click()")
		p.shows("#detail .force", how...)
	}
	p.holds("!document.querySelector('#detail .force').innerText.includes('kill -9 30729')")
}

// TestManyHoldersAndWaitersDoNotBuryTheRest of what there is to say of a lock, nor of the group.
func TestManyHoldersAndWaitersDoNotBuryTheRest(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	for i := range 120 {
		n.Post("/v1/locks/a", "owner", fmt.Sprintf("reader-%d", i), "mode", "shared", "ttl", "10m").Want(t, 201)
	}
	for i := range 120 {
		n.Hold("/v1/locks/a", "owner", fmt.Sprintf("writer-%d", i))
	}
	p := open(t, n)
	p.shows(row("lock", "a"), "and 119 more, shared", "120")
	look[any](p, "document.querySelector(`"+row("lock", "a")+" a`).click()")
	p.shows("#detail .state", "the first 100 of 120 holders are shown", "the first 100 of 120 waiting are shown")
	p.holds(
		"document.querySelectorAll('.holders > li').length === 100 && document.querySelectorAll('.queue > li').length === 100")
	p.holds("document.querySelector('.queue').scrollHeight > document.querySelector('.queue').clientHeight + 1000")
	p.holds("document.querySelector('#group').getBoundingClientRect().top < innerHeight")
}

// TestPageOfAnAgentAsksOthers: the agent has no replica, which is no trouble and not to be told as
// one; that nobody answers is.
func TestPageOfAnAgentAsksOthers(t *testing.T) {
	g := chaos.Start(t, 1)
	n := g.Nodes[0]
	agent := g.Add("web-7", append([]string{"--member", "never", "--cluster-size", "1"}, chaos.Join(n)...)...)
	agent.Start()
	agent.AwaitReady()
	// which fail without a Raft leader; but not with consistency=local
	p := open(t, agent, "v1/locks?page_size=1000)", "v1/elections?page_size=1000)")
	p.shows("#member-rows", "web-7", "Agent")
	n.Post("/v1/locks/a", "owner", "web-0", "ttl", "10m").Want(t, 201)
	p.shows(row("lock", "a"), "web-0")
	p.shows("#feed", "granted\na web-0")
	n.Pause()
	p.shows("#notice", "No Raft leader")
	p.shows("#because", "Locks and elections below are")
	p.shows(row("lock", "a"), "web-0")
}

// acquireMany takes locks as their many clients would: all at once.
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

// TestSearch_ManyLocks_FindsPartOfNameOrOwner has locks with waiters first, and all of them counted.
func TestSearch_ManyLocks_FindsPartOfNameOrOwner(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 300)
	n.Post("/v1/locks/zebra", "owner", "stripes@web-7", "ttl", "10m").Want(t, 201)
	n.Hold("/v1/locks/zebra", "owner", "next").Await(seenWithin, "queued")
	p := open(t, n)
	p.shows("#locks-count", "301, 1 with waiters")
	p.shows("#lock-rows tr:first-child", "zebra")
	for _, text := range []string{"ebr", "TRIPES", "web-7"} {
		look[any](p, "{const s = document.querySelector('#search'); s.value = ''; s.focus()}")
		p.press(text)
		p.shows("#locks-count", "1 of 301")
		p.shows("#lock-rows", "zebra")
		p.shows("#feed", "granted\nzebra stripes@web-7")
		p.holds("[...document.querySelectorAll('#feed li:not([hidden])')].every(li => li.innerText.includes('zebra'))")
	}
	look[any](p, "{const s = document.querySelector('#search'); s.value = ''; s.dispatchEvent(new Event('input'))}")
	p.holds("document.querySelectorAll('#feed li:not([hidden])').length === 15")
	look[any](p, "document.querySelector('#feed-more').click()")
	p.holds("document.querySelectorAll('#feed li:not([hidden])').length > 250")
}

// TestSearch_MoreNamesThanThePageReads_FindsThemByTheirStart asks the sidecar for the rest.
func TestSearch_MoreNamesThanThePageReads_FindsThemByTheirStart(t *testing.T) {
	n := chaos.Start(t, 1).Nodes[0]
	acquireMany(t, n, 5100)
	p := open(t, n)
	p.shows("#locks-count", "more than 5000")
	p.strike("/")
	p.press("job-509")
	p.shows("#locks-count", "10 of more than 5000")
	p.shows("#lock-rows", "job-5090", "job-5099")
}
