package httpapi

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
)

// access has the permissions of the caller of a request.
type access struct {
	keyed bool      // this listener requires an API key, except for open routes
	key   *keys.Key // the caller's key; keys.Unrestricted: none required
	admin bool      // the caller is an administrator
}

func (a *access) lacks(oneOf keys.Verb) *problem {
	if a.key.May(oneOf) {
		return nil
	}
	return forbidden(fmt.Sprintf("the API key %s lacks the verb that this call takes, %s: it has %s",
		a.key.Name, strings.ReplaceAll(oneOf.String(), ", ", " or "), a.key.Verbs))
}

func (a *access) outOfReach(what string) *problem {
	return forbidden(fmt.Sprintf("the API key %s does not reach the %s: its prefixes are %s", a.key.Name, what,
		a.key.Prefixes()))
}

func forbidden(detail string) *problem { return &problem{code: api.Forbidden, detail: detail} }

// spans returns the names with a prefix that the caller may see.
func (a *access) spans(prefix string) ([]keys.Span, *problem) {
	spans := a.key.Spans(prefix)
	if len(spans) == 0 {
		return nil, a.outOfReach("names that begin with " + printable(prefix))
	}
	return spans, nil
}

func (a *access) keyRevoked() bool { return a.key.Life.Err() != nil }

// identify returns the caller of the request, for the limits per caller.
func (a *access) identify(r *http.Request) admission.Caller {
	if a.key != keys.Unrestricted {
		return admission.Caller{Key: a.key}
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // fails for a Unix socket
	if addr := from.Addr().Unmap(); a.keyed || !addr.IsLoopback() {
		return admission.Caller{Addr: addr}
	}
	return admission.Caller{}
}

// authorise checks the API key of the request, and whether the key may make this call. It runs
// before the body is read. Handlers check permissions that depend on the parameters.
func (q *call) authorise(ring *keys.Ring) *problem {
	dialect := q.route.dialect()
	sent, p := dialect.apiKey(q.r)
	if p != nil {
		return p
	}
	key := ring.Find(sent)
	if key == nil {
		q.api.log.Debug("refused: the API key is not known", "op", q.route.op, "from", q.r.RemoteAddr)
		return &problem{code: api.Unauthenticated,
			detail: "this sidecar does not know the API key that was sent: it is mistyped, or no longer in the sidecar's access file"}
	}
	q.key = key // the audit log names it, also if it has expired
	if end := key.Expires; !end.IsZero() && !time.Now().Before(end) {
		return &problem{code: api.Unauthenticated, detail: fmt.Sprintf("the API key %s expired at %s: use another one, "+
			"or change `expires` in the sidecar's access file", key.Name, end.UTC().Format(time.RFC3339))}
	}
	q.admin = key.May(keys.Admin)
	if p := q.lacks(q.route.needs); p != nil {
		return p
	}
	if name, given := dialect.name(q.gin.Params); given && !q.key.Reaches(name) {
		return q.outOfReach("name " + printable(name))
	}
	return nil
}

func bearer(r *http.Request) (string, *problem) {
	values := r.Header["Authorization"]
	if len(values) == 0 {
		return "", &problem{code: api.Unauthenticated}
	}
	scheme, key, _ := strings.Cut(values[0], " ")
	key = strings.Trim(key, " ")
	if len(values) > 1 || !strings.EqualFold(scheme, "Bearer") || key == "" {
		return "", &problem{code: api.Unauthenticated,
			detail: "there must be one Authorization header, and it must be: Bearer KEY"}
	}
	return key, nil
}
