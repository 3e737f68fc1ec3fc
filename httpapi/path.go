package httpapi

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/httpapi/apierr"
)

// pathHeader optionally repeats the path as the client encoded it, so that a proxy that rewrites paths is detected.
const pathHeader = "Sidelock-Path"

// decodePathParams percent-decodes the parameters in the path, exactly once. Authorization, auditing and the handlers
// all read its result, so they cannot disagree about a name.
//
// The router matches RawPath, in which an encoded slash does not separate segments. If the path has the default
// encoding, RawPath is empty and the router matches Path, which is already decoded. gin's own decoding is disabled
// because it turns a plus into a space.
func decodePathParams(c *gin.Context) {
	if c.Request.URL.RawPath == "" {
		return
	}
	for i := range c.Params {
		c.Params[i].Value, _ = url.PathUnescape(c.Params[i].Value) // net/http has rejected invalid escapes
	}
}

// checkPathUnchanged rejects a request whose path differs from the one in pathHeader. A proxy that decodes paths would
// otherwise turn a request for the lock "a/hold" into a hold of the lock "a", and one for "/b" into one for "b".
func checkPathUnchanged(c *gin.Context) {
	r := c.Request
	for _, sent := range r.Header[pathHeader] {
		received := cmp.Or(r.URL.RawPath, r.URL.EscapedPath())
		if !slices.EqualFunc(strings.Split(sent, "/"), strings.Split(received, "/"), equalWhenDecoded) {
			abort(c, apierr.InvalidRequest("", "the client sent the path %s, but this sidecar received %s; configure the proxy "+
				"between them to forward paths unchanged (in nginx, use proxy_pass without a path or trailing slash)",
				apierr.Quote(sent), apierr.Quote(received)))
			return
		}
	}
}

func equalWhenDecoded(a, b string) bool {
	a, errA := url.PathUnescape(a)
	b, errB := url.PathUnescape(b)
	return errA == nil && errB == nil && a == b
}
