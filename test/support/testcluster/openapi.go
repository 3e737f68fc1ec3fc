package testcluster

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/openapicheck"
)

// loadOpenAPIChecker returns the checker for openapi.yaml, which is parsed only once.
var loadOpenAPIChecker = sync.OnceValues(func() (*openapicheck.Checker, error) { return openapicheck.New(api.OpenAPI()) })

// validatingTransport validates every response against openapi.yaml before returning it. If the connection breaks
// during the body, as when a node is killed between two writes, the request fails, but the test does not.
type validatingTransport struct {
	t       testing.TB
	checker *openapicheck.Checker
	next    http.RoundTripper
}

var _ http.RoundTripper = validatingTransport{}

func (t validatingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if !openapicheck.IsStream(resp) {
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			return nil, fmt.Errorf("read the response body: %w", err)
		}
		resp.Body = io.NopCloser(bytes.NewReader(body))
	}
	t.checker.Validate(t.t, req, resp)
	return resp, nil
}

// sharedTransport is the HTTP transport of all tests. It connects directly, ignoring any proxy settings in the
// environment. Its connections can break at any time, because tests kill the servers.
var sharedTransport = &http.Transport{MaxIdleConnsPerHost: 64}

// CloseIdleConnections closes the connections that earlier requests to any node have left open.
func CloseIdleConnections() { sharedTransport.CloseIdleConnections() }

func newValidatingClient(t testing.TB) *http.Client {
	t.Helper()
	return &http.Client{Transport: newValidatingTransport(t, sharedTransport)}
}

// newValidatingTransport returns a transport that validates the responses of next. It does not read the body of a
// stream.
func newValidatingTransport(t testing.TB, next http.RoundTripper) http.RoundTripper {
	t.Helper()
	check, err := loadOpenAPIChecker()
	if err != nil {
		t.Fatal(err)
	}
	return validatingTransport{t, check, next}
}
