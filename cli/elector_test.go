//go:build unix

package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const exampleLed = `{"name":"default.example","state":"leading","ttl_ms":3600000,"valid_for_ms":3600000}`

// newLeaderServer starts a server that always reports the given leader.
func newLeaderServer(t *testing.T, leader string) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(&leaderNameHandler{lookupLeader: func(context.Context, time.Duration) string { return leader }})
	t.Cleanup(s.Close)
	return s
}

func doRequest(t *testing.T, method, url string) (response *http.Response, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err = http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response, string(text)
}

func TestLeaderHandler_AnyRequest_ReturnsSameBytes(t *testing.T) {
	for leader, want := range map[string]string{"web-0": `{"name":"web-0"}`, "": `{"name":""}`} {
		s := newLeaderServer(t, leader)
		for _, method := range []string{"GET", "POST"} {
			for _, path := range []string{"/", "//x/../y?z"} {
				response, body := doRequest(t, method, s.URL+path)
				if response.StatusCode != 200 || body != want {
					t.Errorf("%s %s: %d, %q, want %q", method, path, response.StatusCode, body, want)
				}
				for name := range response.Header { // readiness probes search the headers for the host name
					if !slices.Contains([]string{"Content-Length", "Content-Type", "Date"}, name) {
						t.Errorf("%s %s: header %s", method, path, name)
					}
				}
			}
		}
	}
}

func TestLeaderHandler_Health_ReflectsKnownLeader(t *testing.T) {
	for leader, want := range map[string]int{"web-0": 200, "": 500} {
		if response, _ := doRequest(t, "GET", newLeaderServer(t, leader).URL+"/health"); response.StatusCode != want {
			t.Errorf("leader %q: %d, want %d", leader, response.StatusCode, want)
		}
	}
}

func TestElector_AcceptsLeaderElectorFlags(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("POST /v1/elections/kube-system.example", 200, exampleLed)
	s.on("PUT /v1/elections/kube-system.example", 200, exampleLed)
	p := startSidelock(t, s, "kubernetes-elector", "--id=first", "--election=example", "--id=web-0", "--http=127.0.0.1:0",
		"--election-namespace=kube-system", "--use-cluster-credentials", "--logtostderr=true", "--v=4",
		"--kubeconfig", "/x", "--namespace=default")
	p.log.await(t, `listening on 127.0.0.1:\d+`)
}

func TestElector_SIGTERM_ReportsNoLeaderThenResigns(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("POST /v1/elections/default.example", 200, exampleLed)
	s.on("PUT /v1/elections/default.example", 200, exampleLed)
	p := startSidelock(t, s, "kubernetes-elector", "--election=example", "--id=web-0", "--http=127.0.0.1:0", "--ttl=2s")
	url := "http://" + p.log.await(t, `listening on (127\.0\.0\.1:\d+)`)[1]
	awaitResponse := func(want string) {
		t.Helper()
		testenv.Eventually(t, "the response "+want, func() bool {
			_, got := doRequest(t, "GET", url)
			return got == want
		})
	}
	awaitResponse(`{"name":"web-0"}`)
	withdrawn := make(chan time.Time)
	s.onDelayed("PUT /v1/elections/default.example", withdrawn, exampleLed)
	p.signal(syscall.SIGTERM)
	awaitResponse(`{"name":""}`) // before the sidecar has responded
	began := time.Now()
	close(withdrawn)
	d := s.nextRelease(t)
	if d.path != "/v1/elections/default.example" {
		t.Fatalf("got a release of %s, want the election", d.path)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("resigned after %s, want at least 1s, the validity of a response", took)
	}
	close(d.proceed)
	p.wantExit(ExitOK)
}

func TestElector_InvalidFlags_IsUsageError(t *testing.T) {
	for _, tc := range []struct {
		args []string
		want string
	}{
		{nil, `required flag(s) "election" not set`},
		{[]string{"--election=a\nb"}, "--election: "},
		{[]string{"--election=a", "--poll=6s"}, "--poll: 6s is not between 0s and 5s (half of the TTL): lower --poll or raise --ttl"},
		{[]string{"--election=a", "--http=4040"}, "--http: "},
		{[]string{"--election=a", "--id=a\nb"}, "--id: "},
	} {
		out := invoke(t, nil, append([]string{"kubernetes-elector"}, tc.args...)...)
		if out.code != ExitUsage {
			t.Errorf("%q: exit code %d", tc.args, out.code)
		}
		mustContain(t, out.stderr, tc.want)
	}
}

func TestElector_PortInUse_NamesFlag(t *testing.T) {
	s := newFakeSidecar(t)
	out := invokeOn(t, s, ExitFailed, "kubernetes-elector", "--election", "a", "--http", s.Listener.Addr().String())
	mustContain(t, out.stderr, "address already in use; choose another address with --http")
}

func TestElector_ManyIdleConnections_AreBounded(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("POST /v1/elections/default.example", 200, exampleLed)
	s.on("PUT /v1/elections/default.example", 200, exampleLed)
	p := startSidelock(t, s, "kubernetes-elector", "--election=example", "--id=web-0", "--http=127.0.0.1:0")
	addr := p.log.await(t, `listening on (127\.0\.0\.1:\d+)`)[1]
	connect := func() {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		// The server keeps an idle connection for much longer after its first request.
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	for range httpapi.MaxOpsConnections {
		connect()
	}
	testenv.Eventually(t, "a warning about the limit", func() bool {
		connect() // more than one is needed if the server has timed out a connection
		return strings.Contains(p.log.String(), "too many client connections")
	})
	mustContain(t, p.log.String(), fmt.Sprintf(" limit=%d ", httpapi.MaxOpsConnections))
	if response, _ := doRequest(t, "GET", "http://"+addr); response.StatusCode != http.StatusOK {
		t.Errorf("the next client gets %d", response.StatusCode)
	}
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+addr, nil)
	r.Header.Set("Cookie", strings.Repeat("x", 2*httpapi.MaxHeaderBytes))
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("large headers: %d", response.StatusCode)
	}
}
