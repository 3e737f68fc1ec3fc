package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/sidelock/sidelock/api"
)

// guard refuses requests that a web page may have made. It needs two checks. With DNS rebinding a
// request is same-origin, but its Host header shows the foreign name. A page of another origin may
// use any Host, but Origin or Sec-Fetch-Site shows its origin. X-Forwarded-* and Forwarded are
// ignored.
type guard struct {
	hosts map[string]bool // lower case, without port
}

func newGuard(names []string) guard {
	g := guard{hosts: map[string]bool{"localhost": true}}
	for _, n := range names {
		g.hosts[strings.ToLower(n)] = true
	}
	return g
}

func (g guard) check(r *http.Request) *problem {
	if !g.hostAllowed(r.Host) {
		return &problem{code: api.HostNotAllowed}
	}
	return sameOrigin(r)
}

func sameOrigin(r *http.Request) *problem {
	if crossOrigin(r) {
		return &problem{code: api.CrossOrigin}
	}
	return nil
}

// hostAllowed checks the Host header without its port. IP literals are always allowed, because
// rebinding needs a name. A trailing dot is never allowed.
func (g guard) hostAllowed(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || g.hosts[strings.ToLower(host)]
}

var crossOriginProtection = http.NewCrossOriginProtection()

// crossOrigin applies the rule of net/http, which allows all GET and HEAD requests. On /v1 they are
// checked as well, because even a read would give data to a foreign page.
func crossOrigin(r *http.Request) bool {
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
