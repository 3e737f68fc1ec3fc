//go:build unix

package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Consul's lock clients reject a key with different flags, and Patroni never fails over while a leader key exists.
func TestValueExportImport_ConsulKeys_KeepsFlagsAndOmitsEphemeral(t *testing.T) {
	t.Parallel()
	const flags = "16210313421097356768"
	writes := make(chan string, 4)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/values":
			respond(w, http.StatusOK, fmt.Sprintf(`{"values":[{"name":"leader","value":"pg-0","ephemeral":true},
				{"name":"semaphore","value":"{}","flags":%q}]}`, flags))
		case r.Method == http.MethodPut:
			writes <- r.URL.Path + " " + r.FormValue("flags")
			respond(w, http.StatusOK, `{"version":1}`)
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"code":"no_value","status":404}`)
		}
	}))
	defer s.Close()
	v := &valueFixture{t: t, server: fakeSidecar{Server: s}}
	export, _ := v.run("", ExitOK, "export")
	if strings.Contains(export, "leader") {
		t.Errorf("exported an ephemeral value: %s", export)
	}
	list, _ := v.run("", ExitOK, "list", "--output", "json")
	for _, input := range []string{export, list} {
		v.run(input, ExitOK, "import")
		if got := <-writes; got != "/v1/values/semaphore "+flags || len(writes) > 0 {
			t.Errorf("wrote %s, and %d more", got, len(writes))
		}
	}
}
