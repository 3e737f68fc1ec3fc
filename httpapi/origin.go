package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/sidelock/sidelock/api"
)

// originChecker rejects requests that a web page may have made. Two checks are needed. With DNS rebinding, a request
// is same-origin, but its Host header reveals the foreign name. A page from another origin may use any Host, but
// Origin or Sec-Fetch-Site reveals its origin. The X-Forwarded-* and Forwarded headers are ignored.
type originChecker struct {
	hosts map[string]bool // lower case, without port
}

func newOriginChecker(names []string) originChecker {
	g := originChecker{hosts: map[string]bool{"localhost": true}}
	for _, n := range names {
		g.hosts[strings.ToLower(n)] = true
	}
	return g
}

func (g originChecker) check(r *http.Request) *problem {
	if !g.hostAllowed(r.Host) {
		return &problem{code: api.CodeHostNotAllowed}
	}
	return checkSameOrigin(r)
}

func checkSameOrigin(r *http.Request) *problem {
	if isCrossOrigin(r) {
		return &problem{code: api.CodeCrossOrigin}
	}
	return nil
}

// hostAllowed checks the Host header without its port. IP literals are always allowed, because
// rebinding needs a name. A trailing dot is never allowed.
func (g originChecker) hostAllowed(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || g.hosts[strings.ToLower(host)]
}

var crossOriginProtection = http.NewCrossOriginProtection()

// isCrossOrigin applies the cross-origin check of net/http. That check allows all GET and HEAD requests, but under
// /v1 they are checked too, because even a read would leak data to a foreign page.
func isCrossOrigin(r *http.Request) bool {
	site, origin := r.Header["Sec-Fetch-Site"], r.Header["Origin"]
	if len(site) == 0 && len(origin) == 0 {
		return false // not a browser
	}
	if len(site) > 1 || len(origin) > 1 {
		return true // net/http looks at the first value only
	}
	checked := *r
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		checked.Method = http.MethodPost
	}
	return crossOriginProtection.Check(&checked) != nil
}
