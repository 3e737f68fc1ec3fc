package ui

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// renderTimeout is how long the page may take to show a change. It is generous, since it only serves to fail a test
// whose change never appears.
const renderTimeout = testenv.Timeout

const errNetworkChanged = "net::ERR_NETWORK_CHANGED"

// headlessShell is where Debian installs Chromium without its windows and toolbars, which would take most of these
// tests' CPU time. The script of that name in /usr/bin does not pass on signals. Any other Chrome works too.
const headlessShell = "/usr/lib/chromium/chromium-headless-shell"

// browser is the context of the browser that all tests share.
var browser context.Context

func TestMain(m *testing.M) {
	testenv.SetDefaultParallelism(4) // the tests mostly wait for the page to poll
	os.Exit(testcluster.BuildAndRun(func() int {
		options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.WSURLReadTimeout(testenv.Timeout))
		if _, err := os.Stat(headlessShell); err == nil {
			options = append(options, chromedp.ExecPath(headlessShell))
		}
		allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
		defer stop()
		ctx, cancel := chromedp.NewContext(allocator)
		defer cancel()
		if err := chromedp.Do(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "no browser could be started; on Debian, install chromium-headless-shell: %v\n", err)
			return 1
		}
		browser = ctx
		return m.Run()
	}))
}

// page is a browser tab with its own storage.
type page struct {
	t      *testing.T
	ctx    context.Context
	origin string

	networkChanges atomic.Int64 // requests that the browser aborted because a local IP address changed

	mu             sync.Mutex
	faults         []string
	expectedErrors []string // substrings of expected errors
}

// openPage opens the UI of node n. During cleanup, it fails the test for every error that the browser reported,
// including Content Security Policy violations, and for every request to another origin. Errors that contain one of
// expectedErrors are ignored.
func openPage(t *testing.T, n *testcluster.Node, expectedErrors ...string) *page {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	return openPageInContext(t, ctx, n, expectedErrors...)
}

// openSecondTab opens the UI in another tab of the same browser context.
func (p *page) openSecondTab(n *testcluster.Node) *page {
	p.t.Helper()
	ctx, cancel := chromedp.NewContext(p.ctx)
	p.t.Cleanup(cancel)
	return openPageInContext(p.t, ctx, n, p.expectedErrors...)
}

// setVisible simulates a change in the tab's visibility. In a headless browser, all tabs are otherwise visible.
func (p *page) setVisible(visible bool) {
	p.t.Helper()
	mustEvaluate[any](p,
		fmt.Sprintf(
			"Object.defineProperty(document, 'hidden', {value: %t, configurable: true}); document.dispatchEvent(new Event('visibilitychange')); null", !visible))
}

func openPageInContext(t *testing.T, ctx context.Context, n *testcluster.Node, expectedErrors ...string) *page {
	t.Helper()
	p := newPage(t, ctx, "http://"+n.API, expectedErrors...)
	p.visit("")
	return p
}

// newPage opens a blank tab, which may send requests to origin.
func newPage(t *testing.T, ctx context.Context, origin string, expectedErrors ...string) *page {
	t.Helper()
	p := &page{t: t, ctx: ctx, origin: origin, expectedErrors: expectedErrors}
	// The first call creates the tab, which is closed when that call's context is done.
	err0 := chromedp.Listen(ctx, p.recordBrowserEvent)
	_, err1 := chromedp.Call(ctx, network.Enable, network.EnableParams{})
	_, err2 := chromedp.Call(ctx, log.Enable, cdp.Empty{})
	if err := errors.Join(err0, err1, err2); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.EmulateViewport(1440, 900))
	t.Cleanup(p.judge)
	return p
}

// recordBrowserEvent records unexpected errors and requests. It runs on the browser's event goroutine.
func (p *page) recordBrowserEvent(event any) {
	var fault string
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err == nil && "http://"+u.Host == p.origin {
			return
		}
		fault = "a request to " + e.Request.URL
	case *runtime.EventExceptionThrown:
		fault = fmt.Sprintf("an exception: %+v", e.ExceptionDetails)
	case *runtime.EventConsoleAPICalled:
		fault = fmt.Sprintf("unexpected console message of type %s", e.Type)
	case *log.EventEntryAdded:
		fault = fmt.Sprintf("%s %s: %s (%s)", e.Entry.Source, e.Entry.Level, e.Entry.Text, e.Entry.URL)
	default:
		return
	}
	if strings.Contains(fault, errNetworkChanged) {
		p.networkChanges.Add(1) // the page retries its own requests, and load retries the others
		return
	}
	for _, b := range p.expectedErrors {
		if strings.Contains(fault, b) {
			return
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = append(p.faults, fault)
}

func (p *page) judge() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.faults {
		p.t.Error(f)
	}
}

func (p *page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, renderTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatal(err)
	}
}

// evaluate returns the value of a JavaScript expression in the page. It fails while the page is reloading.
func evaluate[T any](p *page, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(p.ctx, renderTimeout)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression))
}

// mustEvaluate is like evaluate but fails the test on error. The page must not be loading.
func mustEvaluate[T any](p *page, expression string) T {
	p.t.Helper()
	v, err := evaluate[T](p, expression)
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// textExpr returns an expression for the rendered text of an element. It evaluates to "" if there is no such element,
// or if it is hidden.
func textExpr(selector string) string {
	return fmt.Sprintf("(e => e?.checkVisibility() ? e.innerText : '')(document.querySelector(%q))", selector)
}

// text returns the text of an element.
func (p *page) text(selector string) string {
	p.t.Helper()
	return mustEvaluate[string](p, textExpr(selector))
}

// awaitText waits until the text of an element contains all of parts.
func (p *page) awaitText(selector string, parts ...string) {
	p.t.Helper()
	testcluster.Eventually(p.t, renderTimeout, fmt.Sprintf("%s to show %q", selector, parts), func() error {
		shown, err := evaluate[string](p, textExpr(selector))
		for _, part := range parts {
			if err == nil && !strings.Contains(shown, part) {
				err = fmt.Errorf("it shows %q", shown)
			}
		}
		return err
	})
}

// awaitCondition waits until a JavaScript expression is true.
func (p *page) awaitCondition(expression string) {
	p.t.Helper()
	testcluster.Eventually(p.t, renderTimeout, expression, func() error {
		is, err := evaluate[bool](p, "Boolean("+expression+")")
		if err == nil && !is {
			err = errors.New("it is not so")
		}
		return err
	})
}

// awaitEqual waits until a JavaScript expression, converted to a string, has the wanted value.
func (p *page) awaitEqual(expression, want string) {
	p.t.Helper()
	testcluster.Eventually(p.t, renderTimeout, fmt.Sprintf("%s to be %q", expression, want), func() error {
		got, err := evaluate[string](p, "String("+expression+")")
		if err == nil && got != want {
			err = fmt.Errorf("it is %q", got)
		}
		return err
	})
}

// awaitTexts waits until the visible elements that match a selector have exactly these texts, in this order. Each run
// of white space counts as one space.
func (p *page) awaitTexts(selector string, texts ...string) {
	p.t.Helper()
	p.awaitEqual(fmt.Sprintf(`[...document.querySelectorAll(%q)].filter(e => e.checkVisibility())
		.map(e => e.innerText.replace(/\s+/g, ' ').trim()).join(' | ')`, selector), strings.Join(texts, " | "))
}

// click waits until an element is visible and clicks it.
func (p *page) click(selector string) {
	p.t.Helper()
	p.awaitCondition(fmt.Sprintf("(e => e?.checkVisibility() && (e.click(), true))(document.querySelector(%q))", selector))
}

// showView opens a view through the navigation.
func (p *page) showView(name string) {
	p.t.Helper()
	p.click("#nav-" + name)
}

// visit loads the UI with a URL query, as if the user had followed a link from elsewhere.
func (p *page) visit(query string) {
	p.t.Helper()
	p.load(chromedp.Navigate(p.origin + "/ui" + query))
}

// load runs an action that loads the page. It repeats the action if the browser has aborted a request because a local
// IP address was added or removed, which happens whenever a container starts.
func (p *page) load(action chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, renderTimeout)
	defer cancel()
	for {
		before := p.networkChanges.Load()
		err := chromedp.Do(ctx, action)
		if err != nil && !strings.Contains(err.Error(), errNetworkChanged) {
			p.t.Fatal(err)
		}
		if err == nil && p.networkChanges.Load() == before {
			return
		}
	}
}

// search replaces the text of the search box by typing, and waits until the page has applied all of it. The rows alone
// do not show that, because a part of the text may find the same ones.
func (p *page) search(text string) {
	p.t.Helper()
	mustEvaluate[any](p, "{const s = document.querySelector('#search'); s.value = ''; s.focus()}")
	p.press(text)
	p.awaitEqual("new URLSearchParams(location.search).get('search') ?? ''", strings.TrimSpace(text))
}

func (p *page) press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// strike presses a key that the page handles as a shortcut. Unlike press, it types no character, as with a real
// keyboard.
func (p *page) strike(key string) {
	p.t.Helper()
	for _, typ := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeRawKeyDown,
		input.DispatchKeyEventTypeKeyUp} {
		if _, err := chromedp.Call(p.ctx, input.DispatchKeyEvent,
			input.DispatchKeyEventParams{Type: typ, Key: key}); err != nil {
			p.t.Fatal(err)
		}
	}
}

// recordRequests makes the page append {url, at} to the global array "requests" for each API request from now on.
func (p *page) recordRequests() {
	p.t.Helper()
	mustEvaluate[any](p, `{
		const real = fetch;
		window.requests = [];
		window.fetch = (url, options) => (requests.push({url, at: performance.now()}), real(url, options));
	}`)
}

// rowSelector returns the CSS selector for the table row of a lock, an election, a job or a value.
func rowSelector(kind, name string) string {
	return fmt.Sprintf("#%s-rows tr:has(a[data-name='%s'])", kind, name)
}
