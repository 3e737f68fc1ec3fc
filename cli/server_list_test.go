package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sidelock/sidelock/server/config"
)

// deadServer is an address at which nothing listens.
const deadServer = "http://127.0.0.1:1"

// serveCluster starts a healthy sidecar, and returns its URL. The pairs of strings are replaced in its status.
func serveCluster(t *testing.T, replacements ...string) string {
	s := newFakeSidecar(t)
	s.on("GET /v1/cluster", 200, strings.NewReplacer(replacements...).Replace(clusterJSON(leaderOne, "0", voterOne)))
	s.on("GET /v1/locks", 200, `{"locks":[],"next":null}`)
	return s.URL
}

func TestStatus_ServerList_ComparesEntries(t *testing.T) {
	t.Parallel()
	first, second := serveCluster(t), serveCluster(t)
	foreign := serveCluster(t, `"id":"c1"`, `"id":"c2"`)
	unjoined := serveCluster(t, `"id":"c1"`, `"id":null`)
	cutOff := serveCluster(t, healthyJSON, `{"state":"interrupted","message":"interrupted: no leader","available":false}`)
	for name, c := range map[string]struct {
		servers []string
		code    int
		want    []string
	}{
		"one cluster":    {[]string{first, second}, ExitOK, []string{"healthy: "}},
		"two clusters":   {[]string{deadServer, first, second, foreign}, ExitFailed, []string{first, "c1", foreign, "c2"}},
		"one is down":    {[]string{deadServer, first}, ExitDegraded, []string{"degraded: ", deadServer}},
		"one is new":     {[]string{first, unjoined}, ExitDegraded, []string{"degraded: ", unjoined}},
		"one is cut off": {[]string{cutOff, first}, ExitDegraded, []string{"degraded: ", cutOff, "no leader"}},
		"none grants":    {[]string{deadServer, cutOff}, ExitFailed, []string{"interrupted: ", deadServer}},
		"all are down":   {[]string{deadServer, "127.0.0.1:2"}, ExitFailed, []string{deadServer, "127.0.0.1:2"}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, output := range []string{"--output=json", ""} {
				out := invoke(t, []string{"SIDELOCK_SERVER=" + strings.Join(c.servers, ", ")}, strings.Fields("status "+output)...)
				if out.code != c.code || strings.Contains(out.stdout, "healthy: ") != (c.code == ExitOK) {
					t.Errorf("exit code %d, want %d\n%s%s", out.code, c.code, out.stdout, out.stderr)
				}
				mustContain(t, out.stdout+out.stderr, c.want...)
			}
		})
	}
}

func TestServerList_CommandForOneNode_IsRejected(t *testing.T) {
	t.Parallel()
	env := []string{"SIDELOCK_SERVER=" + serveCluster(t) + "," + serveCluster(t)}
	for _, command := range []string{"status --ready", "backup --stale", "limits --max-leases 1000", "member remove n1"} {
		out := invoke(t, env, strings.Fields(command)...)
		if out.code != ExitUsage {
			t.Errorf("%s: exit code %d, want %d: %s", command, out.code, ExitUsage, out.stderr)
		}
		mustContain(t, out.stderr, "SIDELOCK_SERVER", "list")
	}
}

func TestServerList_EntryIsDown_UsesAnother(t *testing.T) {
	t.Parallel()
	k := newAuthSidecar(t, true)
	list := "127.0.0.1:1, " + strings.TrimPrefix(k.URL, "https://")
	env := []string{"SIDELOCK_SERVER=" + list, "SIDELOCK_API_KEY=" + testKey, "SIDELOCK_API_CA=" + writeCAFile(t, k)}
	for _, command := range []string{"locks", "force-release nightly --token 42 --message stuck"} {
		if out := invoke(t, env, strings.Fields(command)...); out.code != ExitOK {
			t.Errorf("%s: exit code %d: %s", command, out.code, out.stderr)
		}
	}
}

// The sidecar that gets the first request hangs. If the machine is too slow for the timeout, the test tries a longer one.
func TestServerList_EntryHangs_UsesAnother(t *testing.T) {
	t.Parallel()
	host := newFakeHost()
	for host.timeoutOverride = testRetryTimeout; ; host.timeoutOverride *= 4 {
		var hung atomic.Value
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if hung.CompareAndSwap(nil, r.Host); hung.Load() == r.Host {
				<-r.Context().Done()
				return
			}
			respond(w, 200, clusterJSON(leaderOne, "0", voterOne))
		})
		a, b := httptest.NewServer(handler), httptest.NewServer(handler)
		t.Cleanup(a.Close)
		t.Cleanup(b.Close)
		out := invokeOnHost(t, host, nil, "member", "list", "--server", a.URL+","+b.URL)
		if out.code == ExitOK {
			return
		}
		if host.timeoutOverride > testTimeout/4 {
			t.Fatalf("exit code %d: %s", out.code, out.stderr)
		}
	}
}

func TestServerList_APIKeyInPlainText_WarnsOnceForEachRemoteEntry(t *testing.T) {
	t.Parallel()
	out := invoke(t, []string{"SIDELOCK_API_KEY=" + testKey}, "status", "--server", serveCluster(t)+",http://0.0.0.0:1")
	if n := strings.Count(out.stderr, "plain text"); n != 1 {
		t.Errorf("got %d warnings: %s", n, out.stderr)
	}
}

func TestAdminSocket_CommaInDataDir_IsNotList(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "a,b") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := newFakeSidecar(t)
	s.on("GET /v1/cluster", 200, clusterJSON(leaderOne, "0", voterOne))
	s.on("PUT /v1/cluster/limits", 200, `{"max_leases":1000}`)
	s.listenUnix(t, filepath.Join(dir, config.AdminSocketName))
	if out := invoke(t, nil, "limits", "--max-leases", "1000", "--data-dir", dir); out.code != ExitOK {
		t.Errorf("exit code %d: %s", out.code, out.stderr)
	}
}
