package cli

import (
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/server/config"
)

// readinessServer responds to /readyz, and fails the test on any other request, which a node would count as failed. It
// listens on the admin socket in dataDir, or on a TCP port if that is empty.
func readinessServer(t *testing.T, dataDir string, ready bool) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" || r.Header.Get("Authorization") != "" {
			t.Errorf("unexpected request for %s with the headers %v", r.URL, r.Header)
		}
		if ready {
			respond(w, 200, `{"ready":true}`)
		} else {
			respond(w, 503, `{"code":"not_ready","title":"Not ready","status":503,"detail":"waiting for peers"}`)
		}
	}))
	if dataDir != "" {
		l, err := net.Listen("unix", filepath.Join(dataDir, config.AdminSocketName))
		if err != nil {
			t.Fatal(err)
		}
		l.(*net.UnixListener).SetUnlinkOnClose(false) // like a node
		s.Listener.Close()
		s.Listener = l
	}
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func wantReadiness(t *testing.T, ready bool, env []string, args ...string) {
	t.Helper()
	want := ExitFailed
	if ready {
		want = ExitOK
	}
	if out := invoke(t, env, append([]string{"status", "--ready"}, args...)...); out.code != want {
		t.Errorf("%q %q: exit code %d, want %d: %s", env, args, out.code, want, out.stderr)
	}
}

func TestReady_AdminSocket_IgnoresClientVariables(t *testing.T) {
	t.Parallel()
	for _, ready := range []bool{true, false} {
		dir := t.TempDir()
		readinessServer(t, dir, ready)
		other := readinessServer(t, "", !ready)
		image := []string{"SIDELOCK_DEFAULT_DATA_DIR=" + dir, "SIDELOCK_DEFAULT_OPS_ADDR=" + other.Listener.Addr().String()}
		for _, variables := range []string{
			"",
			"SIDELOCK_SERVER=" + other.URL,
			"SIDELOCK_SERVER=" + other.URL + ",nonsense SIDELOCK_API_KEY=" + testKey,
			`SIDELOCK_API_CA="quoted" SIDELOCK_API_KEY_FILE=/nonexistent SIDELOCK_API_CLIENT_CERT=/nonexistent`,
		} {
			wantReadiness(t, ready, append(strings.Fields(variables), image...))
		}
		wantReadiness(t, !ready, image, "--server", other.URL)
		wantReadiness(t, !ready, []string{"SIDELOCK_SERVER=" + other.URL})
	}
}

func TestReady_NoAdminSocket_UsesOwnOpsAddr(t *testing.T) {
	t.Parallel()
	for _, ready := range []bool{true, false} {
		own := strings.TrimPrefix(readinessServer(t, "", ready).URL, "http://127.0.0.1")
		other := readinessServer(t, "", !ready).Listener.Addr().String()
		for _, variables := range [][]string{
			{"SIDELOCK_DEFAULT_OPS_ADDR=" + own},
			{"SIDELOCK_DEFAULT_OPS_ADDR=" + other, "SIDELOCK_OPS_ADDR=0.0.0.0" + own},
			{"SIDELOCK_DEFAULT_OPS_ADDR=" + other, "SIDELOCK_CONFIG=" + writeConfigFile(t, "ops-addr: 127.0.0.1"+own)},
		} {
			wantReadiness(t, ready, append(variables, "SIDELOCK_DEFAULT_DATA_DIR="+t.TempDir(), "SIDELOCK_SERVER="+other,
				"SIDELOCK_API_KEY="+testKey, "SIDELOCK_API_CA=/nonexistent"))
		}
	}
}

// While the node restarts, another one may respond on the operations port.
func TestReady_StaleAdminSocket_Fails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	readinessServer(t, dir, true).Close()
	other := readinessServer(t, "", true).Listener.Addr().String()
	wantReadiness(t, false, []string{"SIDELOCK_DEFAULT_DATA_DIR=" + dir, "SIDELOCK_DEFAULT_OPS_ADDR=" + other})
}
