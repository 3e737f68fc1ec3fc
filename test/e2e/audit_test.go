//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// requestWithKey sends a request with an API key and returns the response body.
func requestWithKey(t *testing.T, n *testcluster.Node, key, method, target string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.API+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+key)
	resp, err := (&http.Client{Timeout: testenv.Timeout}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(respBody)
}

// TestAuditLog_EveryAPI_IdentifiesCaller checks that the audit log identifies the caller regardless of the owner that
// the client reports.
func TestAuditLog_EveryAPI_IdentifiesCaller(t *testing.T) {
	parallel(t)
	dir := testcluster.ShortTempDir(t)
	keys, file := filepath.Join(dir, "keys"), filepath.Join(dir, "audit")
	write := func(text string) {
		if err := os.WriteFile(keys, []byte("keys:\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(keyEntry("intern", oldKey))
	n := testcluster.NewUnstarted(t, 1, "--api-auth-file", keys, "--audit-log", file).Nodes[0]
	n.Start()
	n.AwaitReady()
	// wantLines waits for lines that match the patterns, in order.
	wantLines := func(file string, lines ...string) {
		t.Helper()
		pattern := regexp.MustCompile("(?s)" + strings.Join(lines, ".*\n.*"))
		testcluster.Eventually(t, testenv.Timeout, "lines in the audit log", func() error {
			if log, err := os.ReadFile(file); err != nil || !pattern.Match(log) {
				return fmt.Errorf("%v; no %q in\n%s", err, lines, log)
			}
			return nil
		})
	}

	c, err := client.New("http://"+n.API, client.WithAPIKey(oldKey))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lock, err := c.TryLock(t.Context(), "job.go", client.LockOptions{Owner: "payroll"})
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	by := `"node":"n1","key":"intern","from":"127.0.0.1",`
	wantLines(file, `"granted",`+by+`"lock":"job.go","owner":"payroll","token":\d+}`, `"released",`+by+`"lock":"job.go"`)

	requestWithKey(t, n, oldKey, "POST", "/v1/locks?names=job.a&names=job.b&ttl=1h")
	const id = "sl_explicit-lease-of-the-intern-0123"
	requestWithKey(t, n, oldKey, "POST", "/v1/leases?ttl=1h&lease="+id)
	requestWithKey(t, n, oldKey, "POST", "/v1/locks/job.c?lease="+id)
	requestWithKey(t, n, oldKey, "DELETE", "/v1/leases/"+id)
	wantLines(file, `"granted",`+by+`"locks":\["job.a","job.b"\]`, `"granted",`+by+`"lock":"job.c"`,
		`"released",`+by+`"lock":"job.c"`)

	var held struct{ Token uint64 }
	if err := json.Unmarshal([]byte(requestWithKey(t, n, oldKey, "POST", "/v1/elections/job.x?ttl=1h")), &held); err != nil {
		t.Fatal(err)
	}
	forceRelease(n, "/v1/elections/job.x", held.Token).Want(t, 200)
	requestWithKey(t, n, oldKey, "PUT", "/v1/values/job.v?value=text")
	requestWithKey(t, n, oldKey, "DELETE", "/v1/values/job.v")
	requestWithKey(t, n, oldKey, "POST", "/v1/locks/ops")
	requestWithKey(t, n, newKey, "POST", "/v1/locks/job")
	wantLines(file, `"granted",`+by+`"election":"job.x"`,
		fmt.Sprintf(`"force_released","node":"n1","uid":%d,"election":"job.x","owner":"n1","token":%d,"message":"%s"}`, os.Getuid(),
			held.Token, forceReason),
		`"value_stored",`+by+`"lock":"job.v"`, `"value_deleted",`+by+`"lock":"job.v"`,
		`"rejected",`+by+`"op":"lock_acquire","name":"ops","code":"forbidden"`, `"rejected","node":"n1","from":"127.0.0.1",.*"unauthenticated"`)

	if err := os.Rename(file, file+".1"); err != nil {
		t.Fatal(err)
	}
	write(keyEntry("job", newKey))
	wantLines(file, `"keys_changed","node":"n1","removed":\["intern"\],"added":\["job"\]`)
}
