package ui

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// generateHistory creates grants with every end reason. It scales a one-minute script to take at least length. Each
// step starts after the previous one has taken effect, so a slow machine cannot change their order.
func generateHistory(t *testing.T, n *testcluster.Node, length time.Duration) {
	t.Helper()
	var script [61][]func() // the steps of each second
	// act requests a lock at second from and terminates the grant at second to. The end reason is named as in the UI.
	act := func(from int, name, owner, end string, to int) {
		path, ttl := "/v1/locks/"+name, "10m"
		if end == "expired" {
			ttl = strconv.Itoa(max(1000, int(length.Milliseconds())*(to-from)/60)) + "ms"
		}
		var hold *testcluster.Stream
		var response <-chan testcluster.Response
		script[from] = append(script[from], func() {
			if end == "lost" {
				hold = n.Hold(path, "owner", owner, "ttl", ttl)
				hold.Await(renderTimeout, "held")
				return
			}
			response = n.DoAsync("POST", path, "owner", owner, "ttl", ttl, "wait", "5m")
			testenv.Eventually(t, owner+" to hold or wait for "+name, func() bool {
				isOwner := func(w api.Waiter) bool { return w.Owner == owner }
				return len(response) > 0 || slices.ContainsFunc(n.Get(path+"?page_size=1000").Body.Queue, isOwner)
			})
		})
		script[to] = append(script[to], func() {
			if end == "lost" {
				hold.Close()
				return
			}
			held := (<-response).Want(t, 201).Body
			switch end {
			case "released":
				n.Delete(path, "lease", held.Lease).Want(t, 200)
			case "force_released":
				n.AdminRequest("DELETE", fmt.Sprintf("%s/holders/%d", path, held.Token),
					"message", "stuck since noon, ticket 4711", "immediate", "true").Want(t, 200)
			}
		})
	}
	act(0, "reports:nightly", "cron@db-1", "released", 12)
	act(6, "reports:nightly", "cron@db-2", "force_released", 38)
	act(18, "reports:nightly", "cron@db-3", "held", 60)
	act(2, "shop:checkout", "billing-0", "released", 9)
	act(13, "shop:checkout", "billing-1", "lost", 30)
	act(22, "shop:checkout", "billing-2", "released", 44)
	act(48, "shop:checkout", "billing-0", "held", 60)
	act(4, "shop:export", "loader-7f9c", "expired", 20)
	act(10, "shop:export", "loader-b20d", "released", 36)
	act(30, "shop:export", "loader-c1a4", "held", 60)
	for i, to := range []int{16, 25, 42} {
		act(1+i, "shop:slots", "job-1"+strconv.Itoa(i), "released", to)
	}
	for _, steps := range script {
		for _, step := range steps {
			step()
		}
		<-time.After(length / 60)
	}
}

// formatWait formats a wait of at least a second as the page does. It omits the seconds of a wait of minutes.
func formatWait(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	case d < time.Minute:
		return d.Truncate(time.Second).String()
	}
	return fmt.Sprintf("%dm", int(d.Minutes()))
}

// TestTimeline_EachEndReason_ShowsBar checks the timeline of several locks and the detail view of one of them.
func TestTimeline_EachEndReason_ShowsBar(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	generateHistory(t, n, 10*time.Second)
	p := openPage(t, n)
	p.showView("timeline")
	p.awaitCondition("location.search === '?view=timeline'")
	bars := func(name string) string {
		return "[...document.querySelectorAll('#timelines .line[aria-label=\"" + name +
			"\"] .bar')].map(b => b.className.slice(4) + ' ' + b.innerText).join()"
	}
	p.awaitCondition(bars("reports:nightly") + " === 'released cron@db-1,force_released cron@db-2,held cron@db-3'")
	p.awaitCondition(bars("shop:checkout") + " === 'released billing-0,lost billing-1,released billing-2,held billing-0'")
	p.awaitCondition(bars("shop:export") + " === 'expired loader-7f9c,released loader-b20d,held loader-c1a4'")
	var longestWait, lastWait time.Duration
	for _, e := range n.Get("/v1/locks/reports:nightly/history").Want(t, 200).Body.Events {
		if e.Event == "granted" {
			lastWait = e.Waited.Duration()
			longestWait = max(longestWait, lastWait)
		}
	}
	p.awaitText("#timelines .line[aria-label=\"reports:nightly\"] p", "3 grants, longest wait "+formatWait(longestWait))
	// The wait is drawn directly before its grant, and the grant directly after the previous one.
	p.awaitCondition(`(() => {
		const [first, second] = document.querySelectorAll('#timelines .line[aria-label="reports:nightly"] .bar');
		const [wait, bar] = [second.querySelector('i'), second.querySelector('a')].map((e) => e.getBoundingClientRect());
		const before = first.querySelector('a').getBoundingClientRect();
		return wait.width > 2 && Math.abs(wait.right - bar.left) < 2 && Math.abs(bar.left - before.right) < 4;
	})()`)

	// Tab focuses the latest grant of a lock, and the arrow keys move to the others.
	mustEvaluate[any](p, "document.querySelector('#timelines .line[aria-label=\"reports:nightly\"] p a').focus()")
	p.press(kb.Tab)
	p.awaitText("#timelines .caption", "cron@db-3 has held it for", "had waited "+formatWait(lastWait))
	p.press(kb.ArrowLeft)
	p.awaitText("#timelines .caption", "cron@db-2 held it for", "force_released", "stuck since noon, ticket 4711")
	p.press(kb.Enter)
	p.awaitText("#detail-title", "reports:nightly")
	p.awaitCondition("document.querySelectorAll('#detail .bar').length === 3")

	// In print, the bars keep their colors and the controls are hidden.
	for _, media := range []string{"print", ""} {
		how := emulation.SetEmulatedMediaParams{Media: media}
		if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, how); err != nil {
			t.Fatal(err)
		}
		p.awaitCondition(fmt.Sprintf(`(getComputedStyle(document.querySelector('.tabs')).display === 'none') === %t`, media != ""))
		p.awaitCondition(fmt.Sprintf(`(getComputedStyle(document.querySelector('.bar a')).printColorAdjust === 'exact') === %t`,
			media != ""))
		p.awaitCondition("document.querySelector('.bar a').offsetWidth > 0")
	}

	mustEvaluate[any](p, "document.querySelector('#search').focus()")
	p.press("exp nightly")
	p.awaitCondition("document.querySelectorAll('#timelines .line').length === 2")
	mustEvaluate[any](p, "document.querySelector('#earlier').click()")
	p.awaitCondition("new URLSearchParams(location.search).has('until') && !document.querySelector('#later').disabled")
	mustEvaluate[any](p, "history.back()")
	p.awaitCondition("!new URLSearchParams(location.search).has('until') && document.querySelector('#later').disabled")
}

func TestTimeline_BrowserClockIsBehind_ShowsHeldLock(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquire(t, n, "a")
	p := openPage(t, n)
	mustEvaluate[any](p, "{const now = Date.now; Date.now = () => now() - 10 * 60 * 1000}")
	p.showView("timeline")
	p.click("#timelines .bar.held:not([hidden]) a")
	p.awaitCondition("document.querySelector('#detail .bar.held:not([hidden])')")
}

func TestTimeline_AutomaticRange_ReturnsToPresent(t *testing.T) {
	t.Parallel()
	p := openPage(t, testcluster.Start(t, 1).Nodes[0])
	p.showView("timeline")
	p.click("#earlier")
	p.awaitCondition("new URLSearchParams(location.search).has('until')")
	mustEvaluate[any](p,
		"{const s = document.querySelector('#range'); s.value = ''; s.dispatchEvent(new Event('change'))}")
	p.awaitEqual("location.search", "?view=timeline")
}

func TestTimeline_ManyWaiters_LimitsBars(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquire(t, n, "a")
	for i := range 25 {
		n.Hold("/v1/locks/a", "owner", fmt.Sprintf("waiter-%d", i)).Await(renderTimeout, "queued")
	}
	p := openPage(t, n)
	p.visit("?view=timeline&lock=a")
	for _, chart := range []string{"#timelines", "#detail"} {
		p.awaitEqual("document.querySelectorAll('"+chart+" .bar.waiting').length", "20")
		p.awaitText(chart, "5 more waiters not shown")
	}
}

func TestTimeline_ManyRows_PacesRequests(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	acquireBatch(t, n, "lock-%02d", 30)
	p := openPage(t, n)
	p.recordRequests()
	p.showView("timeline")
	p.awaitEqual("document.querySelectorAll('#timelines .line').length", "30")
	// A slow machine can only lower the rate.
	busiestSecond := mustEvaluate[int](p, `Math.max(...requests.map(first =>
		requests.filter(r => r.url.includes('/history') && r.at >= first.at && r.at < first.at + 900).length))`)
	if busiestSecond < 1 || busiestSecond > 10 {
		t.Errorf("the page requested %d histories within a second, want 1 to 10", busiestSecond)
	}
}

func TestTimeline_ReleaseWithLossReason_ShowsLoss(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	held := n.Post("/v1/locks/export", "ttl", "10m").Want(t, 201).Body
	n.Delete("/v1/locks/export", "lease", held.Lease, "loss_reason", "deadline").Want(t, 200)
	p := openPage(t, n)
	p.showView("timeline")
	p.awaitCondition("document.querySelector('#timelines .bar.lost a') !== null")
	mustEvaluate[any](p, "document.querySelector('#timelines .bar.lost a').click()")
	p.awaitText("#detail-body", "Recent losses", "lost: deadline")
}
