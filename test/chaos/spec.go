package chaos

import (
	"net/http"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/openapicheck"
)

// description is openapi.yaml, read once.
var description = sync.OnceValues(func() (*openapicheck.Checker, error) { return openapicheck.New(api.OpenAPI()) })

// checked is a transport that checks every answer against the description before it returns the
// answer.
type checked struct {
	t     testing.TB
	check *openapicheck.Checker
	next  http.RoundTripper
}

var _ http.RoundTripper = checked{}

func (c checked) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := c.next.RoundTrip(req)
	if err == nil {
		c.check.Validate(c.t, req, resp)
	}
	return resp, err
}

// connections is the transport that all tests share. It uses no HTTP proxy. The processes at the
// other end may die at any moment.
var connections = &http.Transport{MaxIdleConnsPerHost: 64}

func checkedClient(t testing.TB) *http.Client {
	t.Helper()
	return &http.Client{Transport: checkedBy(t, connections)}
}

// checkedBy returns a transport that checks the answers of next. It does not read streams.
func checkedBy(t testing.TB, next http.RoundTripper) http.RoundTripper {
	t.Helper()
	check, err := description()
	if err != nil {
		t.Fatal(err)
	}
	return checked{t, check, next}
}
