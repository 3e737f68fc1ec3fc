package httpapi

import (
	"net/http"
	"regexp"
	"slices"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/raftnode"
)

// livez reports that this process answers. It checks nothing else, so that a problem of the group
// does not restart sidecars.
func livez(q *call) *problem { return q.reply(api.Live{Live: true}) }

// readyz reports whether this sidecar can grant locks. It succeeds during a lock outage, unless
// quorum=1 is given. Otherwise an outage of locks would remove the application from its load balancer.
// settled=1 is the brake of a rolling update: raftnode.Status says what it waits for.
func readyz(q *call) *problem {
	s := q.api.node.Status()
	q.index(s.AppliedIndex)
	switch {
	case s.Draining:
		return &problem{code: raftnode.Draining, detail: "this sidecar is stopping"}
	case !s.Ready:
		return &problem{code: raftnode.NotReady, detail: s.NotReady}
	case q.v.yes.has(pSettled) && s.Unsettled != "":
		return &problem{code: raftnode.NotReady, detail: "not settled yet: " + s.Unsettled}
	}
	if q.v.yes.has(pQuorum) {
		if err := q.api.node.Confirm(q.r.Context()); err != nil {
			return q.failed(err)
		}
	}
	return q.reply(api.Ready{Ready: true})
}

// leaderHealth reports whether a candidate of this sidecar leads, for load balancers. It does not
// ask other nodes. A sidecar that is cut off reports a failure before another candidate can lead.
func leaderHealth(q *call) *problem {
	token, validFor, leads := q.api.node.Leads(q.name)
	if !leads {
		return &problem{code: api.NotLeading}
	}
	return q.reply(&api.Leading{Name: q.name, Leading: true, Token: uint64(token), ValidFor: millis(validFor)})
}

func metricsPage(q *call) *problem {
	if !q.key.ReachesAll() {
		return q.outOfReach("metrics, which can name every lock")
	}
	if q.api.config.MetricsHandler == nil {
		return notFound(q)
	}
	q.index(q.api.node.Index())
	page := collector{q.gin.Writer, &q.out, http.StatusOK}
	q.api.config.MetricsHandler.ServeHTTP(&page, q.r)
	q.send(page.status, page.Header()["Content-Type"])
	return nil
}

// collector keeps the answer of another handler, so that no client can delay the handler.
type collector struct {
	http.ResponseWriter
	out    *encoder
	status int
}

func (c *collector) WriteHeader(status int)      { c.status = status }
func (c *collector) Write(b []byte) (int, error) { return c.out.Write(b) }

func openapiPage(q *call) *problem {
	q.out.b = append(q.out.b, api.OpenAPI()...)
	q.send(http.StatusOK, []string{"application/yaml"})
	return nil
}

// indexPage lists all calls that can be made now, for people who do not know the API yet, and for clients
// of a later release. It redirects browsers to /ui.
func indexPage(q *call) *problem {
	if accepts(q.r, "text/html") {
		q.gin.Writer.Header()["Location"] = []string{"ui"}
		q.send(http.StatusSeeOther, nil)
		return nil
	}
	return q.reply(&api.Index{
		Service: "sidelock", Version: q.api.config.Version, Node: q.api.nodeName[0], Docs: "/openapi.yaml",
		Try: firstCurl(q),
		Calls: convert(q.api.known(), func(r *route) api.Call {
			return api.Call{Method: r.method, Path: pathParameter.ReplaceAllString(r.path, "{$1}"), Does: r.does,
				Params: slices.DeleteFunc(r.params.names(), q.api.isLater)}
		}),
	})
}

// firstCurl returns a curl command that works on this listener. The user must insert the API key.
func firstCurl(q *call) string {
	scheme, key := "http", ""
	if q.r.TLS != nil {
		scheme = "https"
	}
	if q.keyed {
		key = " -H 'Authorization: Bearer KEY'"
	}
	return "curl -d ttl=15s" + key + " " + scheme + "://" + q.r.Host + "/v1/locks/my-lock"
}

// pathParameter matches a parameter in a path of gin.
var pathParameter = regexp.MustCompile(`[:*](\w+)`)

func notFound(q *call) *problem { return &problem{code: api.NotFound} }

func methodNotAllowed(q *call) *problem { return &problem{code: api.MethodNotAllowed} }
