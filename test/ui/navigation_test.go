package ui

import (
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// acquire acquires the named locks for the owner web-0.
func acquire(t *testing.T, n *testcluster.Node, names ...string) {
	t.Helper()
	for _, name := range names {
		n.Post("/v1/locks/"+url.PathEscape(name), "owner", "web-0", "ttl", "1h").Want(t, 201)
	}
}

func TestNavigation_EachView_ShowsCountAndContents(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	p.awaitTexts("#navigation a", "Locks 0", "Elections 0", "Jobs 0", "Values 0", "Leases", "Cluster 1", "Timeline")

	n.Put("/v1/values/a", "value", "confidential").Want(t, 200)
	acquire(t, n, "a", "b", "c", "d")
	for _, name := range []string{"e", "f"} {
		n.Post("/v1/elections/"+name, "owner", "web-0", "value", "x", "ttl", "1h").Want(t, 201)
	}
	for _, name := range []string{"g", "h", "i"} {
		runJob(t, n, name, "cron", "1h", 0)
	}
	p.awaitTexts("#navigation a", "Locks 4", "Elections 2 2 without a standby", "Jobs 3", "Values 1", "Leases", "Cluster 1", "Timeline")

	for view, names := range map[string]string{
		"locks": "a b c d", "elections": "e f", "jobs": "g h i", "values": "a", "timeline": "a b c d e f g h i",
		"cluster": "",
	} {
		p.showView(view)
		p.awaitTexts("main th a, main .line > p a", strings.Fields(names)...)
		p.awaitEqual("[...document.querySelectorAll('#navigation [aria-current=page]')].map(a => a.id)", "nav-"+view)
	}
	p.showView("values")
	p.awaitText(rowSelector("value", "a"), "web-0", "12 bytes")
	p.awaitCondition("!document.body.textContent.includes('confidential')")
}

func TestNavigation_SidecarDown_CountsAreUnknown(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	p := openPage(t, n, sidecarDownErrors...)
	p.awaitTexts("#nav-locks", "Locks 0")
	n.Kill()
	p.awaitTexts("#navigation a", "Locks ?", "Elections ?", "Jobs ?", "Values ?", "Leases", "Cluster ?", "Timeline")
	p.showView("timeline")
	p.awaitText("#list-empty", "could not be loaded")
}

func TestLinks_ReloadAndHistory_RestoreSelection(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	runJob(t, n, "db/backup", "cron", "1h", 1)
	runJob(t, n, "db/dump", "cron", "1h", 1)
	runJob(t, n, "db/backfill", "cron", "1h", 0)
	runJob(t, n, "web/backup", "cron", "1h", 1)
	p := openPage(t, n)
	const selection = `[...document.querySelectorAll('[aria-current=page], [aria-current=true], #detail-title')]
		.filter(e => e.checkVisibility()).map(e => e.firstChild.textContent)
		.concat(document.querySelector('#search').value, document.querySelectorAll('main a[data-open]').length)`
	steps := []struct {
		act  func()
		want string // the view, prefix, filter, detail, search and number of rows
	}{
		{func() {}, "Locks,All,,0"},
		{func() { p.showView("jobs") }, "Jobs,All,,4"},
		{func() { p.click("#job-rows .prefix") }, "Jobs,db/,All,,3"},
		{func() { p.click("#filters [data-filter=failed]") }, "Jobs,db/,Failed,,2"},
		{func() { p.search("back") }, "Jobs,db/,Failed,back,1"},
		{func() { p.click(rowSelector("job", "db/backup") + " a") }, "Jobs,db/,Failed,db/,back,1"},
	}
	for _, step := range steps {
		step.act()
		p.awaitEqual(selection, step.want)
	}
	const link = "?view=jobs&prefix=db%2F&search=back&filter=failed&lock=db%2Fbackup"
	p.awaitEqual("location.search", link)
	p.awaitEqual("document.querySelector('#job-rows a').search", link) // a copied link includes the selection

	last := len(steps) - 1
	p.load(chromedp.Reload())
	p.awaitEqual(selection, steps[last].want)
	p.awaitText("#detail", "db/backup", "exit code 1")
	for i := last - 1; i >= 0; i-- {
		mustEvaluate[any](p, "history.back()")
		p.awaitEqual(selection, steps[i].want)
	}
	for _, step := range steps[1:] {
		mustEvaluate[any](p, "history.forward()")
		p.awaitEqual(selection, step.want)
	}

	colleague := openPage(t, n)
	colleague.visit(link)
	colleague.awaitEqual(selection, steps[last].want)
}

func TestLinks_InvalidParameters_AreReported(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquire(t, n, "a")
	p := openPage(t, n)
	p.visit("?view=nope&page=-1&lock=..&filter=nope")
	p.awaitText("#notice", "“view” parameter", "“page” parameter", "“lock” parameter")
	p.awaitText("#list-notice", "no filter named “nope”")
	p.awaitTexts("#lock-rows th a", "a")
}

func TestGroups_CommonPrefix_GroupsNames(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquire(t, n, "alone", "only/one", "db/eu/1", "db/eu/2", "db/us/1", "https://a.example/x", "https://a.example/y",
		"shop:cart", "shop:pay")
	n.Hold("/v1/locks/shop:pay", "owner", "web-1").Await(renderTimeout, "queued")
	p := openPage(t, n)
	p.awaitTexts("#lock-rows th",
		"shop: 2 locks 1 with waiters", "shop:pay", "shop:cart",
		"db/ 3 locks", "db/eu/1", "db/eu/2", "db/us/1",
		"https://a.example/ 2 locks", "https://a.example/x", "https://a.example/y",
		"alone", "only/one")

	mustEvaluate[any](p, "document.querySelectorAll('#lock-rows .prefix')[1].focus()")
	p.press(kb.Enter)
	p.awaitTexts("#lock-rows th", "db/eu/ 2 locks", "db/eu/1", "db/eu/2", "db/us/1")
	p.awaitEqual("document.activeElement.id", "view-title")
	p.awaitTexts("#view-count", "3 of 9")
	p.awaitTexts("#feed a", "db/us/1", "db/eu/2", "db/eu/1")
	p.click("#lock-rows .prefix")
	p.awaitTexts("#breadcrumbs a", "All names", "db/", "eu/")
	p.awaitTexts("#lock-rows th", "db/eu/1", "db/eu/2")
	p.click("#show-timeline")
	p.awaitTexts("#timelines .line > p a", "db/eu/1", "db/eu/2")
	p.click("#breadcrumbs li:nth-child(2) a")
	p.awaitTexts("#timelines .line > p a", "db/eu/1", "db/eu/2", "db/us/1")
}

func TestGroups_NewGroup_KeepsFocus(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquire(t, n, "a/1", "b")
	p := openPage(t, n)
	p.awaitTexts("#lock-rows th", "a/1", "b")
	mustEvaluate[any](p, "document.querySelector('#lock-rows a[data-name=b]').focus()")
	acquire(t, n, "a/2")
	p.awaitText("#lock-rows", "2 locks")
	p.awaitEqual("document.activeElement.dataset.name", "b")
}

func TestTokens_AppearOnlyInDetail(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	p.do(chromedp.EmulateViewport(2560, 1200)) // there is enough space for any column
	for _, kind := range []string{"lock", "election"} {
		path := "/v1/" + kind + "s/" + kind + "-a"
		n.Hold(path, "owner", "web-0").Await(renderTimeout, map[string]string{"lock": "held", "election": "leading"}[kind])
		token := strconv.FormatUint(currentToken(t, n, path), 10)
		for view, table := range map[string]string{kind + "s": kind, "cluster": "client"} {
			p.showView(view)
			p.awaitText(rowSelector(table, kind+"-a"), "web-0")
			if strings.Contains(p.text("body"), token) {
				t.Errorf("the %s view shows the token %s", view, token)
			}
			p.click(rowSelector(table, kind+"-a") + " a")
			p.awaitText("#detail .holders", "Fencing token", token)
		}
	}
}

// currentToken returns the fencing token of the lock or election at path.
func currentToken(t *testing.T, n *testcluster.Node, path string) uint64 {
	t.Helper()
	body := n.Get(path).Want(t, 200).Body
	if body.Leader != nil {
		return body.Leader.Token
	}
	return body.Holders[0].Token
}

func TestTransfer_Planned_IsNotShownAsFailure(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	const path = "/v1/elections/scheduler"
	leader := n.Hold(path, "owner", "web-0", "value", "a", "ttl", "10m")
	leader.Await(renderTimeout, "leading")
	p := openPage(t, n)
	p.visit("?view=elections&election=scheduler")
	p.awaitText("#detail", "web-0")
	n.Post(path, "owner", "web-1", "value", "b", "ttl", "10m").Want(t, 201)
	n.AdminRequest("POST", path+"/transfer", "token", strconv.FormatUint(currentToken(t, n, path), 10)).Want(t, 202)

	// This lists the visible text that has the color of a warning or an error.
	const alarming = `(() => {
		const probe = document.body.appendChild(document.createElement('i'));
		const colors = ['warn', 'bad'].map(c => (probe.style.color = 'var(--' + c + ')', getComputedStyle(probe).color));
		probe.remove();
		return [...document.querySelectorAll('.page *')]
			.filter(e => e.checkVisibility() && e.innerText && colors.includes(getComputedStyle(e).color))
			.map(e => e.innerText);
	})()`
	p.awaitText(rowSelector("election", "scheduler"), "web-0", "handing over")
	p.awaitText("#detail", "being transferred", "successor")
	p.awaitText("#feed", "transferred\nscheduler web-0")
	p.awaitEqual(alarming, "")

	leader.Close()
	n.Hold("/v1/locks/marker", "owner", "web-2").Await(renderTimeout, "held")
	p.showView("cluster")
	p.awaitText("#client-rows", "marker")
	p.awaitTexts("#clients-losses, .tabs .alert")
	p.awaitEqual(alarming, "")
	p.showView("timeline")
	p.awaitTexts("#timelines .bar.released", "web-0")

	// In contrast, a forced release is alarming.
	p.showView("locks")
	token := strconv.FormatUint(currentToken(t, n, "/v1/locks/marker"), 10)
	n.AdminRequest("DELETE", "/v1/locks/marker/holders/"+token, "message", "stuck", "immediate", "true").Want(t, 200)
	p.awaitEqual(alarming, "force released")
}
