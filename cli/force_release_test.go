package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/api"
)

// newAdminSidecar returns a fake sidecar and the data directory that contains its admin socket.
func newAdminSidecar(t *testing.T) (*fakeSidecar, string) {
	t.Helper()
	s, dir := newFakeSidecar(t), t.TempDir()
	s.listenUnix(t, dir+"/admin.sock")
	s.on("GET /v1/locks/nightly", 200, nightlyHeld)
	s.on("GET /v1/locks/idle", 200, `{"name":"idle","state":"free","limit":1,"holders":[],"queue":[],"index":3}`)
	s.on("GET /v1/elections/boss", 200, bossLed)
	return s, dir
}

func TestForceRelease_FlagMissing_SaysThatItIsRequired(t *testing.T) {
	s, dir := newAdminSidecar(t)
	for want, flags := range map[string][]string{
		"--message is required":              {"--token", "42"},
		"--token is required":                {"--message", "stuck"},
		"--token and --message are required": nil,
	} {
		out := invokeOn(t, s, ExitUsage, append([]string{"force-release", "nightly", "--data-dir", dir}, flags...)...)
		mustContain(t, out.stderr, "nothing was done, because "+want+".")
	}
}

func TestForceRelease_NoToken_OnlyListsGrants(t *testing.T) {
	s, dir := newAdminSidecar(t)
	out := invokeOn(t, s, ExitUsage, "force-release", "nightly", "--data-dir", dir)
	mustContain(t, out.stderr, "nothing was done", "held by web-0 (commit=4f2a job=report) for 8m12s (token 42)", "repeat the command with: --token 42 --message")
	out = invokeOn(t, s, ExitUsage, "force-release", "--kind", "election", "boss", "--message", "x", "--data-dir", dir)
	mustContain(t, out.stderr, "boss: held by web-0 for 1m (token 48)")
	s.on("GET /v1/locks/report", 200, reportRevoked)
	out = invokeOn(t, s, ExitUsage, "force-release", "report", "--data-dir", dir)
	mustContain(t, out.stderr, "\n  report: unavailable for another 9m59s after a forced release of n1 (token 9)",
		"repeat the command with: --token 9 --message")
	out = invokeOn(t, s, ExitFailed, "force-release", "idle", "--data-dir", dir)
	mustContain(t, out.stderr, "nothing was done: there is no such grant; `sidelock locks` lists")
	for _, asked := range s.requests() {
		if !strings.HasPrefix(asked, "GET ") {
			t.Errorf("asked %s", asked)
		}
	}
}

// The sidecar at --server reports where its admin socket is.
func TestForceRelease_NoDataDir_QueriesSidecar(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("GET /v1/cluster", 200, strings.Replace(clusterJSON(leaderOne, "1", voterOne), `"data_dir":null`,
		`"data_dir":"`+dir+`"`, 1))
	s.on("DELETE /v1/locks/nightly/holders/42", 200,
		`{"name":"nightly","state":"force_released","owner":"web-0","token":42,"free_in_ms":0}`)
	out := invokeOn(t, s, ExitOK, "force-release", "nightly", "--token", "42", "--message", "stuck")
	wantText(t, out.stdout, "revoked 1 grant; free now")
}

func TestForceRelease_UsesAdminSocket(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("DELETE /v1/locks/nightly/holders/42", 200,
		`{"name":"nightly","state":"force_released","owner":"web-0","token":42,"free_in_ms":8000}`)
	args := []string{"force-release", "nightly", "--token", "42", "--message", "stuck since noon", "--data-dir", dir}
	out := invokeOn(t, s, ExitOK, args...)
	wantText(t, out.stdout,
		"The job may still be running: stop it. If it is certainly dead, repeat with `--immediate`.\n"+
			"revoked 1 grant; free when the holder releases it, in 8s at the latest")
	invokeOn(t, s, ExitOK, append(args, "--immediate")...)
	asked := s.requests()
	mustContain(t, asked[1], "/holders/42?", "message=stuck")
	mustContain(t, asked[3], "immediate=true")
	if strings.Contains(asked[1], "immediate") {
		t.Errorf("asked %s", asked[1])
	}
}

// A response lists only the first holders.
func TestForceRelease_HolderNotListed_ReleasesByToken(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("DELETE /v1/locks/nightly/holders/1042", 200, forceReleaseResponse("web-9", 0))
	args := []string{"force-release", "nightly", "--token", "1042", "--message", "stuck", "--data-dir", dir}
	wantText(t, invokeOn(t, s, ExitOK, args...).stdout, "revoked 1 grant; free now")
}

func TestForceRelease_HolderIsProcess_SuggestsKill(t *testing.T) {
	for owner, how := range map[string]string{
		"web-2:30728":              "on web-2, `kill -9 30728` and its child processes",
		"db.example.org:4194304":   "on db.example.org, `kill -9 4194304` and its child processes",
		"web-2:1":                  "stop it", // PID 1 of a container
		"web-2":                    "stop it",
		"web-2:0815":               "stop it",
		"http://web-2:30728":       "stop it",
		"web-2:30728:report":       "stop it",
		"report of web-2:30728":    "stop it",
		"$(reboot):30728":          "stop it",
		"2001:db8::1:30728":        "stop it",
		"web-2:12345678901234":     "stop it",
		"web-2:30728; rm -rf /tmp": "stop it",
	} {
		want := "The job may still be running: " + how + ". If it is certainly dead"
		if got := stopHolderAdvice(api.Holder{Owner: owner, Metadata: map[string]string{"job": "report"}}); got != want {
			t.Errorf("%s: got %q, want %q", owner, got, want)
		}
	}
}

// The `sidelock run` process terminates the job. If it were killed, the job would keep running.
func TestForceRelease_HolderIsSidelockRun_DoesNotSuggestKill(t *testing.T) {
	s, dir := newAdminSidecar(t)
	s.on("GET /v1/locks/nightly", 200, strings.Replace(nightlyHeld, `"job":"report"`, `"command":"job.sh"`, 1))
	s.on("DELETE /v1/locks/nightly/holders/42", 200, forceReleaseResponse("web-0:30728", 8000))
	out := invokeOn(t, s, ExitOK, "force-release", "nightly", "--token", "42", "--message", "stuck", "--data-dir", dir)
	mustContain(t, out.stdout, "sidelock is terminating job.sh of web-0; wait for it. Do not kill sidelock")
	mustNotContain(t, out.stdout, "kill -9")
}

// forceReleaseResponse returns the response to a forced release.
func forceReleaseResponse(owner string, freeIn int) string {
	return fmt.Sprintf(`{"name":"nightly","state":"force_released","owner":%q,"token":42,"free_in_ms":%d}`, owner, freeIn)
}

func TestForceRelease_StaleToken_ExitsWithOne(t *testing.T) {
	s, dir := newAdminSidecar(t)
	for _, token := range []string{"41", "42"} {
		s.on("DELETE /v1/locks/nightly/holders/"+token, 412, `{"code":"stale_token","title":"Token is not current","status":412}`)
		out := invokeOn(t, s, ExitFailed, "force-release", "nightly", "--token", token, "--message", "x", "--data-dir", dir)
		mustContain(t, out.stderr, "nothing was done: there is no such grant")
	}
}

func TestForceRelease_AdminSocketUnreachable_GivesAdvice(t *testing.T) {
	s := newFakeSidecar(t)
	dir := t.TempDir()
	try := func() string {
		return invokeOn(t, s, ExitFailed, "force-release", "nightly", "--data-dir", dir).stderr
	}
	mustContain(t, try(), dir+"/admin.sock", "no such file", "--data-dir")
	if err := os.WriteFile(dir+"/admin.sock", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	mustContain(t, try(), "connection refused", "--data-dir")
}

// newSidecarWithManyLocks returns a sidecar with an admin socket and many locks, held by two processes on one host
// and by one other owner. One shared lock has more holders than a list shows, and one lock is free.
func newSidecarWithManyLocks(t *testing.T) (*fakeSidecar, string) {
	t.Helper()
	s, dir := newAdminSidecar(t)
	holder := func(owner string, token int) string {
		return fmt.Sprintf(`{"owner":%q,"token":%d,"limit":null,"held_ms":1,"expires_in_ms":9000,"metadata":{}}`, owner, token)
	}
	var locks []string
	for i := range 12 {
		name, owner := fmt.Sprint("web.", i), fmt.Sprint("web-1:", 70+i%2)
		locks = append(locks, fmt.Sprintf(`{"name":%q,"state":"held","holders":[%s],"holder_count":1,"queue_length":%d}`, name,
			holder(owner, 100+i), i))
		s.on(fmt.Sprintf("DELETE /v1/locks/%s/holders/%d", name, 100+i), 200, forceReleaseResponse(owner, i*1000))
	}
	two := holder("report", 200) + "," + holder("web-1:70", 201)
	locks = append(locks, `{"name":"web.shared","state":"held","holders":[`+holder("report", 200)+`],"holder_count":2}`,
		`{"name":"web.free","state":"free","holders":[],"holder_count":0}`)
	s.on("GET /v1/locks", 200, `{"locks":[`+strings.Join(locks, ",")+`],"next":null}`)
	s.on("GET /v1/locks/web.shared", 200, `{"name":"web.shared","state":"held","limit":null,"index":3,"queue":[],"holders":[`+two+`]}`)
	s.on("DELETE /v1/locks/web.shared/holders/201", 412, `{"code":"stale_token","title":"Token is not current","status":412}`)
	s.on("DELETE /v1/locks/web.shared/holders/200", 403, `{"code":"forbidden","title":"Forbidden","status":403}`)
	return s, dir
}

func TestLocks_LongList_IsSummarized(t *testing.T) {
	s, _ := newSidecarWithManyLocks(t)
	mustContain(t, invokeOn(t, s, ExitOK, "locks").stdout, "\n14 holders: 12 of web-1, 1 of report, 1 not listed by the sidecar\n"+
		"66 waiting: 11 for web.11, 10 for web.10, 9 for web.9, 8 for web.8, 7 for web.7, 21 for others\n")
}

func TestForceRelease_ByPrefixAndOwner_ReleasesMatches(t *testing.T) {
	s, dir := newSidecarWithManyLocks(t)
	selected := []string{"force-release", "--prefix", "web.", "--owner", "web-1", "--data-dir", dir}
	out := invokeOn(t, s, ExitUsage, selected...)
	mustContain(t, out.stderr, "--message is required. This selects 13 grants:\n  web.0: held by web-1:70", "repeat the command with: --message")
	for _, asked := range s.requests() {
		if !strings.HasPrefix(asked, "GET ") {
			t.Errorf("asked %s", asked)
		}
	}
	out = invokeOn(t, s, ExitOK, append(selected, "--message", "leaked")...)
	wantText(t, out.stdout, "revoked 12 grants; free when the holder releases it, in 11s at the latest") // one of the 13 was already gone
	mustContain(t, strings.Join(s.requests(), "\n"), "prefix=web.", "web.3/holders/103?message=leaked")
	out = invokeOn(t, s, ExitFailed, "force-release", "--owner", "report", "--message", "leaked", "--data-dir", dir)
	mustContain(t, out.stderr, "0 of 1 grants were revoked before an error: ")
	out = invokeOn(t, s, ExitFailed, "force-release", "--owner", "nobody", "--message", "leaked", "--data-dir", dir)
	mustContain(t, out.stderr, "nothing was done: there is no such grant")
	for _, wrong := range [][]string{{"--owner", "a", "nightly"}, {"--prefix", "a", "--token", "7"}, {}} {
		invokeOn(t, s, ExitUsage, append([]string{"force-release"}, wrong...)...)
	}
}
