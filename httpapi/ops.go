package httpapi

import (
	"net/http"
	"regexp"
	"slices"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/raftnode"
)

// livez reports that the process is responsive. It checks nothing else, so that a cluster problem does not cause
// sidecars to be restarted.
func livez(req *request) *problem { return req.reply(api.LivenessResponse{Live: true}) }

// readyz reports whether this sidecar can grant locks. Unless quorum=1 is given, it succeeds even during a cluster
// outage, which would otherwise remove the application from its load balancer. The parameter settled=1 paces a
// rolling update; see raftnode.Status for the conditions it waits for.
func readyz(req *request) *problem {
	s := req.api.node.Status()
	req.setIndex(s.AppliedIndex)
	switch {
	case s.Draining:
		return &problem{code: raftnode.Draining, detail: "this sidecar is shutting down"}
	case !s.Ready:
		return &problem{code: raftnode.NotReady, detail: s.NotReadyReason}
	case req.params.trueFlags.has(pStable) && s.RolloutBlocker != "":
		return &problem{code: raftnode.NotReady, detail: "not settled yet: " + s.RolloutBlocker}
	}
	if req.params.trueFlags.has(pQuorum) {
		if err := req.api.node.Confirm(req.httpReq.Context()); err != nil {
			return req.errToProblem(err)
		}
	}
	return req.reply(api.ReadinessResponse{Ready: true})
}

// leaderHealth reports to load balancers whether a candidate on this sidecar leads the election. It does not contact
// other nodes. A partitioned sidecar starts failing the check before another candidate can become the leader.
func leaderHealth(req *request) *problem {
	token, validFor, leads := req.api.node.IsLeader(req.name)
	if !leads {
		return &problem{code: api.CodeNotLeader}
	}
	return req.reply(&api.LeaderHealthResponse{Name: req.name, Leading: true, Token: uint64(token), ValidFor: millis(validFor)})
}

func metricsPage(req *request) *problem {
	if !req.key.AllowsAllNames() {
		return req.outOfScopeProblem("metrics, which can include any lock name")
	}
	if req.api.config.MetricsHandler == nil {
		return notFound(req)
	}
	req.setIndex(req.api.node.Index())
	page := responseBuffer{req.gin.Writer, &req.out, http.StatusOK}
	req.api.config.MetricsHandler.ServeHTTP(&page, req.httpReq)
	req.send(page.status, page.Header()["Content-Type"])
	return nil
}

// responseBuffer buffers another handler's response, so that a slow client cannot block that handler.
type responseBuffer struct {
	http.ResponseWriter
	out    *jsonBuffer
	status int
}

func (c *responseBuffer) WriteHeader(status int)      { c.status = status }
func (c *responseBuffer) Write(b []byte) (int, error) { return c.out.Write(b) }

func openapiPage(req *request) *problem {
	req.out.b = append(req.out.b, api.OpenAPI()...)
	req.send(http.StatusOK, []string{"application/yaml"})
	return nil
}

// indexPage lists the currently available endpoints, for new users and for clients from a later release. It redirects
// browsers to /ui.
func indexPage(req *request) *problem {
	if accepts(req.httpReq, "text/html") {
		req.gin.Writer.Header()["Location"] = []string{"ui"}
		req.send(http.StatusSeeOther, nil)
		return nil
	}
	return req.reply(&api.IndexResponse{
		Service: "sidelock", Version: req.api.config.Version, Node: req.api.nodeName[0], Docs: "/openapi.yaml",
		Example: exampleCurl(req),
		Endpoints: mapSlice(req.api.availableRoutes(), func(r *route) api.Endpoint {
			return api.Endpoint{Method: r.method, Path: pathParameter.ReplaceAllString(r.path, "{$1}"), Description: r.description,
				Params: slices.DeleteFunc(r.params.names(), req.api.needsHigherLevel)}
		}),
	})
}

// exampleCurl returns a curl command that works on this listener. The user must fill in the API key.
func exampleCurl(req *request) string {
	scheme, key := "http", ""
	if req.httpReq.TLS != nil {
		scheme = "https"
	}
	if req.keyRequired {
		key = " -H 'Authorization: Bearer KEY'"
	}
	return "curl -d ttl=15s" + key + " " + scheme + "://" + req.httpReq.Host + "/v1/locks/my-lock"
}

// pathParameter matches a parameter in a gin route pattern.
var pathParameter = regexp.MustCompile(`[:*](\w+)`)

func notFound(req *request) *problem { return &problem{code: api.CodeNotFound} }

func notFoundOnOpsAddr(*request) *problem {
	return &problem{code: api.CodeNotFound, detail: "this address serves only probes and metrics; the API is at --api-addr"}
}

func methodNotAllowed(req *request) *problem { return &problem{code: api.CodeMethodNotAllowed} }
