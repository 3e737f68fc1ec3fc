package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestMethodOverride_PrecedesRoutingAndAuthorization(t *testing.T) {
	ring := new(keys.Keyring)
	if err := ring.Load([]byte(apitest.AuthFile)); err != nil {
		t.Fatal(err)
	}
	a := newAPIWithoutHandlers(ring)
	for i, r := range a.routes {
		a.routes[i].handler.serve = func(c *gin.Context) { c.String(http.StatusOK, c.Request.Method+r.operationID) }
	}
	h := a.Handler()
	for _, r := range routes {
		for _, method := range []string{"PUT", "DELETE"} {
			for _, key := range []string{"", apitest.ReadKey, apitest.WriteKey, apitest.AdminKey} {
				for _, site := range []string{"same-origin", "cross-site"} {
					req := httptest.NewRequest(method, "http://localhost"+pathParamPattern.ReplaceAllString(r.path, "team-a"), nil)
					req.Header.Set("Authorization", "Bearer "+key)
					req.Header.Set("Sec-Fetch-Site", site)
					want, got := httptest.NewRecorder(), httptest.NewRecorder()
					h.ServeHTTP(want, req)
					req.Method = http.MethodPost
					req.Header.Set("X-HTTP-Method-Override", method)
					h.ServeHTTP(got, req)
					if got.Code != want.Code || got.Body.String() != want.Body.String() {
						t.Fatalf("%s %s, %s: got %d %s, want %d %s", method, r.path, site, got.Code, got.Body, want.Code, want.Body)
					}
				}
			}
		}
	}
}

func TestMethodOverride_Invalid_IsRejected(t *testing.T) {
	h := newAPIWithoutHandlers(nil).Handler()
	for method, overrides := range map[string][][]string{
		"POST": {{""}, {"GET"}, {"POST"}, {"PATCH"}, {"delete"}, {"PUT, DELETE"}, {"PUT", "DELETE"}},
		"GET":  {{"PUT"}, {"DELETE"}},
		"PUT":  {{"DELETE"}},
	} {
		for _, values := range overrides {
			req := httptest.NewRequest(method, "http://localhost/v1/locks/a", nil)
			req.Header[methodOverrideHeader] = values
			w := httptest.NewRecorder()
			if h.ServeHTTP(w, req); w.Code != http.StatusBadRequest {
				t.Errorf("%s with %q: status %d, want 400", method, values, w.Code)
			}
		}
	}
}
