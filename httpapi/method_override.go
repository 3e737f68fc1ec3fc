package httpapi

import (
	"net/http"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/httpapi/apierr"
)

// methodOverrideHeader is X-HTTP-Method-Override in canonical form. It serves clients that can send only GET and POST,
// such as BusyBox wget.
const methodOverrideHeader = "X-Http-Method-Override"

// withMethodOverride turns a POST into the PUT or DELETE that it asks for. It wraps the router, because gin chooses the
// route before it runs any middleware.
func withMethodOverride(router http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if method := parseMethodOverride(r.Header); method != "" && r.Method == http.MethodPost {
			overridden := *r // a handler must not modify its request
			overridden.Method = method
			r = &overridden
		}
		router.ServeHTTP(w, r)
	})
}

// parseMethodOverride returns PUT or DELETE, or "" if the header is missing or invalid.
func parseMethodOverride(h http.Header) string {
	if v := h[methodOverrideHeader]; len(v) == 1 && (v[0] == http.MethodPut || v[0] == http.MethodDelete) {
		return v[0]
	}
	return ""
}

// checkMethodOverride rejects an override that was not applied. Otherwise, a client could mistake the 200 of a GET for a
// successful renewal.
func checkMethodOverride(c *gin.Context) {
	if r := c.Request; len(r.Header[methodOverrideHeader]) > 0 && parseMethodOverride(r.Header) != r.Method {
		abort(c, apierr.InvalidRequest("", "X-HTTP-Method-Override must be PUT or DELETE, and be sent once with a POST request"))
	}
}
