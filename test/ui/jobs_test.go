package ui

import (
	"net/url"
	"strconv"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// startJob starts a round of a job whose next round is due after nextRunIn.
func startJob(t *testing.T, n *testcluster.Node, name, owner, nextRunIn string) testcluster.Response {
	t.Helper()
	return n.Post("/v1/locks/"+url.PathEscape(name), "owner", owner, "ttl", "10m", "round", "2026-12-22T03:00",
		"next_run_in", nextRunIn).Want(t, 201)
}

// runJob runs a round of a job to completion.
func runJob(t *testing.T, n *testcluster.Node, name, owner, nextRunIn string, exitCode int) {
	t.Helper()
	lease := startJob(t, n, name, owner, nextRunIn).Body.Lease
	n.Delete("/v1/locks/"+url.PathEscape(name), "lease", lease, "exit_code", strconv.Itoa(exitCode)).Want(t, 200)
}

func TestJobs_FailedOrOverdue_StandOut(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	runJob(t, n, "a-done", "cron", "1h", 0)
	startJob(t, n, "b-running", "cron", "1h")
	runJob(t, n, "c-overdue", "cron", "1s", 0)
	runJob(t, n, "d-failed", "cron", "1h", 3)
	lost := startJob(t, n, "e-lost", "cron", "1h")
	n.AdminRequest("DELETE", "/v1/locks/e-lost/holders/"+strconv.FormatUint(lost.Body.Token, 10),
		"message", "stuck", "immediate", "true").Want(t, 200)
	p := openPage(t, n)
	p.awaitTexts("#nav-jobs .alert[data-severity=bad]", "2 failed, 1 overdue") // visible from any view

	p.showView("jobs")
	p.awaitTexts("#job-rows th a", "d-failed", "e-lost", "c-overdue", "a-done", "b-running")
	p.awaitTexts("#job-rows .badge", "Failed", "Failed", "Overdue", "Done", "Running")
	p.awaitText(rowSelector("job", "d-failed"), "exit code 3", "never")
	p.awaitText(rowSelector("job", "e-lost"), "did not finish")
	// Failed, overdue and healthy jobs each have their own background.
	p.awaitEqual(`(colors => colors.map(c => colors.indexOf(c)))(
		[...document.querySelectorAll('#job-rows tr')].map(row => getComputedStyle(row).backgroundColor))`, "0,0,2,3,3")

	p.click("#filters [data-filter=overdue]")
	p.awaitTexts("#job-rows th a", "c-overdue")
	p.click("#filters [data-filter=failed]")
	p.click(rowSelector("job", "d-failed") + " a")
	p.awaitText("#detail .job", "Failed", "exit code 3", "Failing since", "2026-12-22T03:00")

	next := n.Post("/v1/locks/d-failed", "owner", "cron", "ttl", "10m", "round", "2026-12-23T03:00",
		"next_run_in", "1h").Want(t, 201)
	p.awaitText("#detail .job", "Failed", "running now")                       // it has not succeeded yet
	p.awaitText(rowSelector("job", "d-failed"), "running now after a failure") // it still matches the filter
	n.Delete("/v1/locks/d-failed", "lease", next.Body.Lease, "exit_code", "0").Want(t, 200)
	p.awaitTexts("#job-rows th a", "e-lost")
	p.awaitTexts("#nav-jobs .alert", "1 failed, 1 overdue")
}

func TestJobs_BrowserClockIsAhead_AreNotOverdue(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	p := openPage(t, n)
	mustEvaluate[any](p, "{const now = Date.now; Date.now = () => now() + 24 * 3600 * 1000}")
	p.showView("jobs")
	runJob(t, n, "hourly", "cron", "1h", 0)
	p.awaitText(rowSelector("job", "hourly"), "Done", "in 5")
}

func TestJobs_FailureAfterClosingDetails_RisesToTop(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	runJob(t, n, "a", "cron", "1h", 0)
	p := openPage(t, n)
	p.showView("jobs")
	p.click(rowSelector("job", "a") + " a")
	p.click("#close")
	p.awaitEqual("document.activeElement.dataset.name", "a")
	runJob(t, n, "b", "cron", "1h", 1)
	p.awaitTexts("#job-rows th a", "b", "a")
	p.awaitEqual("document.activeElement.dataset.name", "a")
}

func TestTimeline_EarlierRoundFailed_MarksItsBar(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	runJob(t, n, "nightly", "first", "1h", 3)
	next := n.Post("/v1/locks/nightly", "owner", "second", "ttl", "10m", "round", "next").Want(t, 201)
	n.Delete("/v1/locks/nightly", "lease", next.Body.Lease, "exit_code", "0").Want(t, 200)
	p := openPage(t, n)
	p.showView("timeline")
	p.awaitEqual("[...document.querySelectorAll('#timelines .bar')].map(bar => bar.className)", "bar failed,bar released")
}
