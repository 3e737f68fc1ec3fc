package httpapi

import (
	"net/http"
	"regexp"
	"slices"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/convert"
)

// serveEndpointList lists the endpoints that are currently available. It helps new users explore the API, and lets newer
// clients find out what this cluster supports. Browsers are redirected to /ui.
func serveEndpointList(c *gin.Context) {
	req := requestOf(c)
	if acceptsMediaType(c.Request, "text/html") {
		c.Writer.Header()["Location"] = []string{"ui"}
		sendData(c, http.StatusSeeOther, nil, nil)
		return
	}
	sendJSON(c, http.StatusOK, &api.EndpointList{
		Service: "sidelock",
		Version: req.api.config.Version,
		Node:    req.api.nodeName[0],
		Docs:    "/openapi.yaml",
		Example: exampleCurl(c),
		Endpoints: convert.Slice(req.api.routesAtFeatureLevel(), func(r *route) api.Endpoint {
			return api.Endpoint{
				Method:      r.method,
				Path:        pathParamPattern.ReplaceAllString(r.path, "{$1}"),
				Description: r.description,
				Params:      slices.DeleteFunc(r.handler.paramNames(), req.api.service.NeedsHigherFeatureLevel),
			}
		}),
	})
}

// routesAtFeatureLevel returns the routes that are usable at the cluster's current feature level.
func (a *API) routesAtFeatureLevel() []route {
	return slices.DeleteFunc(slices.Clone(a.routes), func(r route) bool {
		return a.service.NeedsHigherFeatureLevel(r.operationID)
	})
}

// exampleCurl returns a curl command that works on this listener. The user must fill in the API key.
func exampleCurl(c *gin.Context) string {
	scheme := "http"
	key := ""
	if c.Request.TLS != nil {
		scheme = "https"
	}
	if requestOf(c).policy.keyring != nil {
		key = " -H 'Authorization: Bearer KEY'"
	}
	return "curl -d ttl=15s" + key + " " + scheme + "://" + c.Request.Host + "/v1/locks/my-lock"
}

// pathParamPattern matches a parameter in a gin route pattern.
var pathParamPattern = regexp.MustCompile(`[:*](\w+)`)

func serveOpenAPI(c *gin.Context) {
	sendData(c, http.StatusOK, []string{"application/yaml"}, api.OpenAPI())
}
