package ui

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

var pictures = flag.String("pictures", "", "write the pictures of docs/operations/monitoring.md into this directory")

// maxPictureBytes limits the size of a screenshot to keep the repository small.
const maxPictureBytes = 150 << 10

// screenshot describes the viewport, color scheme and URL query of one screenshot.
type screenshot struct {
	name          string
	width, height int64
	scale         float64
	scheme, query string
	shows         string // text that appears once the page has loaded
}

// TestPictures renders a busy cluster in light mode, in dark mode and on a phone, then its timeline, and then the
// cluster after a node has been killed. Nothing may overflow the viewport horizontally.
func TestPictures(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3, "--bootstrap-immediately") // as in `sidelock dev`, which omits the note about new clusters
	victim := g.NodesExcept(g.Leader())[0]
	n, other := g.NodesExcept(victim)[0], g.NodesExcept(victim)[1]
	acquireBatch(t, n, "orders/48%03d", 240)
	length := 6 * time.Second
	if *pictures != "" {
		length = time.Minute
	}
	p := openPage(t, n) // one tab serves all pictures, because a new one is slow to start
	p.setVisible(false)
	generateHistory(t, n, length)
	populateJobs(t, n)
	populateCluster(t, n, other)
	victim.Post("/v1/locks/deploy:shop", "owner", "deploy-bot", "ttl", "20m").Want(t, 201)
	const timeline = "?view=timeline&search=reports+shop+scheduler"
	for _, v := range []screenshot{
		{"timeline", 1280, 730, 1, "light", timeline, "longest wait"},
		{"light", 1280, 860, 1, "light", "", "billing:invoices"},
		{"dark", 1280, 860, 1, "dark", "?lock=billing:invoices", "Recent losses"},
		{"jobs", 1280, 660, 1, "light", "?view=jobs&lock=backup/postgres", "Failing since"},
		{"phone", 390, 844, 2, "light", "", "billing:invoices"},
	} {
		v.take(t, p)
	}
	victim.Kill()
	v := screenshot{"trouble-light", 1280, 860, 1, "light", "?lock=deploy:shop", "the holder may be dead"}
	v.take(t, p)

	// Every view fits on a small phone.
	p.do(chromedp.EmulateViewport(360, 740))
	for _, view := range []string{"locks", "elections", "jobs", "values", "leases", "cluster", "timeline"} {
		p.showView(view)
		p.awaitCondition("[...document.querySelectorAll('main tbody tr, main .line')].some(e => e.checkVisibility())")
		p.awaitCondition(`[...document.querySelectorAll('.tabs a, main a, main td, main input')]
			.every(e => e.getBoundingClientRect().right <= innerWidth)`)
	}
}

// take checks the layout of the page, and writes a screenshot if -pictures is set.
func (s screenshot) take(t *testing.T, p *page) {
	t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.scheme}},
	}); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.EmulateViewport(s.width, s.height, chromedp.EmulateScale(s.scale)))
	p.visit(s.query)
	p.awaitText("body", s.shows)
	p.awaitText("#connection", "live")
	p.awaitText("#nav-jobs", "1 failed, 1 overdue")
	p.awaitCondition("!document.querySelector('#navigation').innerText.includes('?')")
	p.awaitCondition("document.querySelector('#feed').textContent.includes('disconnected')") // the longest word fits on one line
	p.awaitCondition("[...document.querySelectorAll('#feed .event')].every(e => e.offsetHeight < 30)")
	p.awaitCondition("document.documentElement.scrollWidth <= innerWidth")
	if *pictures == "" {
		return
	}
	var picture []byte
	p.do(func(ctx context.Context, target *chromedp.Target) (_ chromedp.Void, err error) {
		picture, err = chromedp.CaptureScreenshot()(ctx, target)
		return chromedp.Void{}, err
	})
	picture = quantizePNG(t, picture)
	if len(picture) > maxPictureBytes {
		t.Errorf("%s has %d bytes", s.name, len(picture))
	}
	if err := os.WriteFile(filepath.Join(*pictures, s.name+".png"), picture, 0o644); err != nil {
		t.Fatal(err)
	}
}

// quantizePNG shrinks a PNG by reducing it to 256 colors.
func quantizePNG(t *testing.T, picture []byte) []byte {
	t.Helper()
	full, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		t.Fatal(err)
	}
	counts := map[color.Color]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			counts[full.At(x, y)]++
		}
	}
	small := image.NewPaletted(full.Bounds(), choosePalette(counts))
	draw.Draw(small, small.Bounds(), full, image.Point{}, draw.Src)
	var out bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// choosePalette returns the most frequent colors. After the first few, it skips those that resemble an earlier one, so
// that the shades of antialiased text do not displace the colors of small badges.
func choosePalette(counts map[color.Color]int) (palette color.Palette) {
	const exactColors, maxColors = 64, 256
	seen := map[[3]uint32]bool{}
	byFrequency := func(a, b color.Color) int { return cmp.Compare(counts[b], counts[a]) }
	for _, c := range slices.SortedFunc(maps.Keys(counts), byFrequency) {
		r, g, b, _ := c.RGBA()
		coarse := [3]uint32{r >> 12, g >> 12, b >> 12}
		if len(palette) < exactColors || len(palette) < maxColors && !seen[coarse] {
			palette = append(palette, c)
		}
		seen[coarse] = true
	}
	return palette
}

// populateJobs creates jobs in every state.
func populateJobs(t *testing.T, n *testcluster.Node) {
	t.Helper()
	runJob(t, n, "backup/postgres", "cron@db-1", "24h", 2)
	runJob(t, n, "backup/redis", "cron@cache-1", "6h", 0)
	runJob(t, n, "backup/uploads", "cron@web-2", "24h", 0)
	runJob(t, n, "cleanup/sessions", "cron@web-1", "1s", 0)
	runJob(t, n, "cleanup/thumbnails", "cron@web-0", "1h", 0)
	runJob(t, n, "renew-certificates", "cron@edge-1", "12h", 0)
	startJob(t, n, "nightly-report", "cron@db-2", "24h")
}

// populateCluster creates locks, waiters and elections so that the cluster looks busy.
func populateCluster(t *testing.T, n, other *testcluster.Node) {
	t.Helper()
	take := func(at *testcluster.Node, name, owner, ttl string, more ...string) testcluster.Response {
		t.Helper()
		return at.Post("/v1/locks/"+name, append([]string{"owner", owner, "ttl", ttl}, more...)...).Want(t, 201)
	}
	stuck := take(other, "billing:invoices", "billing-7f9c-2", "1h")
	n.AdminRequest("DELETE", fmt.Sprintf("/v1/locks/billing:invoices/holders/%d", stuck.Body.Token), "message",
		"stuck since noon, ticket 4711", "immediate", "true").Want(t, 200)
	take(other, "billing:invoices", "billing-7f9c-4", "1s")
	testcluster.Eventually(t, renderTimeout, "a lease to expire", func() error {
		if a := n.Get("/v1/locks/billing:invoices"); len(a.Body.Holders) > 0 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	take(n, "billing:invoices", "billing-7f9c-0", "5m", "metadata.run", "2026-11", "metadata.commit", "4f2a9c1")
	cursor := take(n, "billing:export", "export-5d21", "5m")
	n.Put("/v1/values/billing:export", "value", "invoice 48112", "token", strconv.FormatUint(cursor.Body.Token, 10)).
		Want(t, 200)
	take(other, "cache.warm", "web-3", "3m")
	for _, owner := range []string{"job-11", "job-12", "job-13"} {
		take(n, "import.slots", owner, "4m", "limit", "3")
	}
	take(other, "schema", "api-0", "5m", "mode", "shared")
	for _, owner := range []string{"billing-7f9c-1", "billing-7f9c-3"} {
		other.Hold("/v1/locks/billing:invoices", "owner", owner).Await(renderTimeout, "queued")
	}
	n.Hold("/v1/locks/backup", "owner", "backup@db-1", "ttl", "15s").Await(renderTimeout, "held")
	n.Hold("/v1/locks/billing:invoices", "owner", "billing-7f9c-5").Await(renderTimeout, "queued")
	export := n.Hold("/v1/locks/export", "owner", "export@db-1")
	export.Await(renderTimeout, "held")
	export.Close()
	for i, owner := range []string{"web-0", "web-1", "web-2"} {
		n.Post("/v1/elections/scheduler", "owner", owner, "value", "10.0.0."+strconv.Itoa(i+1)+":8080", "ttl", "5m").Want(t,
			201)
	}
	n.Post("/v1/elections/mailer", "owner", "mail-1", "value", "10.0.1.7:2525", "ttl", "5m").Want(t, 201)
}
