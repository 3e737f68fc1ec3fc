//go:build unix

package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
)

// TestCommand_ResponseLost_DoesNotDenyTheChange drops the response to the first change of a command. Retries
// are rejected, as they are once that change has been applied.
func TestCommand_ResponseLost_DoesNotDenyTheChange(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		command, rejection string
		attempts           int32
		code               int
		output             string
	}{
		{"value set a --version 7 x", "version_mismatch", 2, ExitOutcomeUnknown, "possibly through this command"},
		{"value delete a --version 7", "version_mismatch", 2, ExitOutcomeUnknown, "possibly through this command"},
		{"value set a --token 5 x", "stale_token", 2, ExitOutcomeUnknown, "may have been changed before that"},
		// Nothing would stop a delayed copy of this write, so there must not be a second one.
		{"value set a x", "version_mismatch", 1, ExitOutcomeUnknown, "check the value"},
		{"force-release a --token 5 --message test --immediate", "stale_token", 2, ExitOutcomeUnknown, "the responses were lost"},
		{"transfer a", "stale_token", 2, ExitOK, "web-1 took over from web-0"},
	} {
		t.Run(c.command, func(t *testing.T) {
			t.Parallel()
			var attempts atomic.Int32
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					n := min(attempts.Load(), 1)
					w.Header().Set("Content-Type", "application/json")
					holder := fmt.Sprintf(`{"owner":"web-%d","token":%d,"transfer":"confirmed"}`, n, 5+n)
					fmt.Fprintf(w, `{"name":"a","holders":[%s],"leader":%[1]s,"standbys":[{"owner":"web-1"}]}`, holder)
					return
				}
				if attempts.Add(1) == 1 {
					panic(http.ErrAbortHandler)
				}
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusPreconditionFailed)
				fmt.Fprintf(w, `{"code":%q,"status":412,"version":9}`, c.rejection)
			}))
			defer s.Close()
			env := []string{"SIDELOCK_SERVER=" + s.URL, "SIDELOCK_API_KEY=" + strings.Repeat("k", 32)}
			p := startSidelockWith(t, &exec.Cmd{Env: append(os.Environ(), env...)}, &fakeSidecar{Server: s}, strings.Fields(c.command)...)
			code, output := p.awaitExit(), p.out.String()+p.log.String()
			if code != c.code || attempts.Load() != c.attempts || strings.Contains(output, "nothing was") {
				t.Errorf("exit code %d after %d attempts, want %d after %d: %s", code, attempts.Load(), c.code, c.attempts, output)
			}
			mustContain(t, output, c.output)
		})
	}
}
