package apitest

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/openapicheck"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// Case is a request and its expected response.
type Case struct {
	Name       string
	RawRequest string // the bytes sent
	WantStatus int
	WantCode   string // problem code; empty on success or if net/http rejects the request
	WantParam  string // the parameter that the problem names; not checked if empty
	HalfClose  bool   // half-close the connection after sending Raw
}

// DialFunc opens a connection to a server.
type DialFunc func() (net.Conn, error)

// TCPDialer returns a DialFunc that connects to addr (host:port).
func TCPDialer(addr string) DialFunc {
	return func() (net.Conn, error) { return net.Dial("tcp", addr) }
}

// RunInvalidInputCases sends all [InvalidInputCases] to the server at addr (host:port) and validates the responses
// against the OpenAPI spec.
func RunInvalidInputCases(t *testing.T, addr string, check *openapicheck.Checker) {
	for _, c := range InvalidInputCases() {
		t.Run(c.Name, func(t *testing.T) { runCase(t, TCPDialer(addr), c, check) })
	}
}

func runCase(t *testing.T, dial DialFunc, c Case, check *openapicheck.Checker) {
	conn, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		t.Fatal(err)
	}
	// A server that rejects a large request early may close the connection while we are still sending. Its response
	// can be read regardless.
	_, sendErr := io.WriteString(conn, c.RawRequest)
	if c.HalfClose {
		if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
			t.Fatal(err)
		}
	}
	method, target := requestLine(c.RawRequest)
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatalf("read response: %v (send error: %v)", err, sendErr)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body = io.NopCloser(strings.NewReader(string(body)))
	if resp.StatusCode != c.WantStatus {
		t.Fatalf("status %d, want %d: %s", resp.StatusCode, c.WantStatus, body)
	}
	if got := parseProblem(resp, body); got.Code != c.WantCode || c.WantParam != "" && got.Param != c.WantParam {
		t.Fatalf("code %q for %q, want %q for %q: %s", got.Code, got.Param, c.WantCode, c.WantParam, body)
	}
	checkResponseInvariants(t, resp, body)
	u, err := url.Parse(target)
	if check == nil || err != nil || c.WantCode == "" {
		return // not covered by the OpenAPI spec
	}
	check.Validate(t, &http.Request{Method: method, URL: u, Header: http.Header{}}, resp)
}

// checkResponseInvariants checks the properties that every response must have.
func checkResponseInvariants(t *testing.T, resp *http.Response, body []byte) {
	t.Helper()
	for name := range resp.Header {
		if strings.HasPrefix(name, "Access-Control-") {
			t.Errorf("unexpected CORS header %s", name)
		}
	}
	if strings.Contains(string(body), SecretLeaseID) {
		t.Errorf("the error response leaks a lease ID: %s", body)
	}
	for _, key := range Secrets() {
		if strings.Contains(string(body), key) {
			t.Errorf("the response leaks an API key: %s", body)
		}
	}
	if (resp.StatusCode == http.StatusUnauthorized) != (resp.Header.Get("WWW-Authenticate") == `Bearer realm="sidelock"`) {
		t.Errorf("%d with WWW-Authenticate %q", resp.StatusCode, resp.Header.Get("WWW-Authenticate"))
	}
	if resp.Header.Get("Content-Type") == "application/problem+json" && resp.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("the error response is missing Cache-Control: no-store")
	}
}

func parseProblem(resp *http.Response, body []byte) api.Problem {
	if resp.Header.Get("Content-Type") != "application/problem+json" {
		return api.Problem{}
	}
	var doc api.Problem
	if err := json.Unmarshal(body, &doc); err != nil {
		return api.Problem{Code: "not JSON: " + err.Error()}
	}
	return doc
}

func requestLine(raw string) (method, target string) {
	line, _, _ := strings.Cut(raw, "\r\n")
	parts := strings.SplitN(line, " ", 3)
	if len(parts) != 3 {
		return http.MethodGet, "*"
	}
	return parts[0], parts[1]
}

// rawRequest formats an HTTP/1.1 request. Unless headers override them, Host is localhost and Content-Length matches
// the body.
func rawRequest(method, target, body string, headers ...string) string {
	var b strings.Builder
	b.WriteString(method + " " + target + " HTTP/1.1\r\n")
	if !hasHeader(headers, "Host:") {
		b.WriteString("Host: localhost\r\n")
	}
	for _, h := range headers {
		b.WriteString(h + "\r\n")
	}
	if body != "" && !hasHeader(headers, "Content-Length:") && !hasHeader(headers, "Transfer-Encoding:") {
		b.WriteString("Content-Length: " + strconv.Itoa(len(body)) + "\r\n")
	}
	return b.String() + "\r\n" + body
}

func hasHeader(headers []string, prefix string) bool {
	for _, h := range headers {
		if strings.HasPrefix(h, prefix) {
			return true
		}
	}
	return false
}
