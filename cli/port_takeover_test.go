package cli

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sidelock/sidelock/test/support/testca"
)

// While a sidecar is stopped, any user can listen on its loopback port. That is why security.md requires TLS or the socket.
func TestAPIKey_PortTakenOver_IsProtectedByTLS(t *testing.T) {
	ca := testca.WriteFile(t, testca.New(t).PEM())
	for name, c := range map[string]struct {
		clientTLS, impostorTLS, leaks bool
	}{
		"plain HTTP":           {leaks: true},
		"impostor without TLS": {clientTLS: true},
		"impostor with TLS":    {clientTLS: true, impostorTLS: true},
	} {
		var leaked atomic.Bool
		impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.Header.Get("Authorization"), testKey) {
				leaked.Store(true)
			}
			http.NotFound(w, r)
		}))
		impostor.Config.ErrorLog = log.New(io.Discard, "", 0)
		if c.impostorTLS {
			impostor.StartTLS()
		} else {
			impostor.Start()
		}
		args := []string{"locks", "--server", impostor.Listener.Addr().String()}
		if c.clientTLS {
			args = append(args, "--api-ca", ca)
		}
		out := invoke(t, []string{"SIDELOCK_API_KEY=" + testKey}, args...)
		impostor.Close()
		if leaked.Load() != c.leaks {
			t.Errorf("%s: key leaked = %v, exit code %d: %s", name, leaked.Load(), out.code, out.stderr)
		}
	}
}
