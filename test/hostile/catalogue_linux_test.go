//go:build e2e

package hostile_test

import (
	"fmt"
	"net"
	"strings"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
)

// behaviour is what careless or hostile clients do. Each client connects, sends a request, does
// what then says, disconnects, and begins again.
type behaviour struct {
	name    string
	clients int                // at the same time
	ops     bool               // the clients use --ops-addr
	send    func(n int) string // returns the nth request
	then    func(net.Conn)     // returns when the client disconnects
}

const (
	crowd = httpapi.MaxConnections + 50 // clients, more than a sidecar has connections
	few   = 300                         // clients that each cause much work

	scrapers = 50 // more than may ask for metrics at the same time

	heldLock  = "held"  // a lock that is never free
	semaphore = "slots" // a semaphore that is never free. Its holders have long metadata
)

var catalogue = []behaviour{
	// Requests that are not complete.
	{"headers that arrive byte by byte", crowd, false, always("GET /livez HTTP/1.1\r\nX-Slow: "), drip},
	{"headers without end", few, false, always("GET /livez HTTP/1.1\r\n"), pour("X-More: " + long(1000) + "\r\n")},
	{"bodies without their last byte", crowd, false, always(allButLast), read},
	{"bodies that never begin", crowd, false, always(cut(allButLast, httpapi.MaxBodyBytes-1)), read},
	{"bodies without end", few, false, always(endlessBody), pour("3e8\r\n" + long(1000) + "\r\n")},
	{"half requests to probes", few, true, always(allButLast), read},

	// Requests that wait.
	{"waiters with giant headers", crowd, false, always(withHeaders(post("/v1/locks/"+heldLock, "wait=1h"))), read},
	{"waiters that send more", crowd, false, always(post("/v1/locks/"+heldLock, "wait=1h")), pour(long(1000))},
	{"waiters that disconnect", few, false, always(post("/v1/locks/"+heldLock, "wait=1h")), hangUp},
	{"holds", crowd, false, always(post("/v1/locks/"+heldLock+"/hold", "wait=1h")), read},
	{"long polls", crowd, false, always(get("/v1/locks/" + heldLock + "?index=1&wait=1h")), read},

	// Many calls in one request.
	{"pipelines of waiters", few, false, always(pipeline(500, `"do":"acquire","name":"`+heldLock+`","wait":"1h"`)), read},
	{"pipelines of holds that wait", few, false, always(pipeline(500, `"do":"hold","name":"`+heldLock+`"`)), read},
	{"pipelines of holds", few, false, func(n int) string {
		return pipeline(500, fmt.Sprintf(`"do":"hold","name":"many-%d-#","wait":"0s"`, n))
	}, read},
	{"pipelines of refusals that nobody reads", few, false, always(pipeline(0, "")),
		pour(chunk(50, `"do":"acquire","name":"`+semaphore+`","limit":16`))},

	// Long answers.
	{"lists", few, false, always(get("/v1/locks?page_size=1000")), read},
	{"lists that are read slowly", few, false, always(get("/v1/locks?page_size=1000&consistency=local")), sip},
	{"pipelined lists", few, false, always(""), pour(strings.ReplaceAll(get("/v1/locks?page_size=1000"), closing, ""))},
	{"events that are read slowly", crowd, false, always(get("/v1/events")), sip},
	{"events from the start, again and again", few, false, always(get("/v1/events")), hangUp},
	{"refusals that list long holders", crowd, false, always(post("/v1/locks/"+semaphore, "limit=16")), read},
	{"pages that nobody reads", crowd, false, always(""), pour(strings.ReplaceAll(get("/ui/detail.js"), closing, ""))},
	{"pages for requests without their body", few, false,
		always(strings.Replace(get("/openapi.yaml"), closing, "Content-Length: 10\r\n", 1)), read},
	{"metrics that nobody reads", scrapers, true, always(""), pour(strings.ReplaceAll(get("/metrics"), closing, ""))},

	// Much work.
	{"long metadata", few, false, numbered("/v1/locks/long-%d", "ttl=1s&metadata.k="+long(lease.MaxMetadataBytes-1)), read},
	{"leases that nobody renews", few, false, numbered("/v1/leases", "ttl=1s"), read},
	{"renewals of unknown leases", crowd, false, always(strings.Replace(post("/v1/locks/"+heldLock,
		"lease=unknown-lease-000000000"), "POST", "PUT", 1)), read},
	{"reconnects", few, false, always(get("/v1/locks/" + heldLock)), hangUp},
	{"metrics", few, true, always(get("/metrics")), read},
}

const closing = "Connection: close\r\n"

func get(path string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\n" + closing + "\r\n"
}

func post(path, form string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Type: application/x-www-form-urlencoded\r\n"+
		"Content-Length: %d\r\n\r\n%s", path, closing, len(form), form)
}

// pipeline returns the beginning of a pipeline with some calls.
func pipeline(calls int, call string) string {
	return "POST /v1/pipeline HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk(calls, call)
}

// chunk returns a part of a chunked body with so many calls. # stands for the ID of each.
func chunk(calls int, call string) string {
	var lines strings.Builder
	for i := range calls {
		id := fmt.Sprint(i + 1)
		lines.WriteString(`{"id":` + id + "," + strings.ReplaceAll(call, "#", id) + "}\n")
	}
	if calls == 0 {
		return ""
	}
	return fmt.Sprintf("%x\r\n%s\r\n", lines.Len(), lines.String())
}

var (
	allButLast  = cut(post("/v1/locks/x", long(httpapi.MaxBodyBytes)), 1)
	endlessBody = "POST /v1/locks/x HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n" +
		"Content-Type: application/x-www-form-urlencoded\r\n\r\n"
)

func long(size int) string { return strings.Repeat("x", size) }

func cut(s string, last int) string { return s[:len(s)-last] }

// withHeaders adds nearly as many headers as a request may have.
func withHeaders(request string) string {
	const each = 1000
	more := strings.Repeat("X-Giant: "+long(each-len("X-Giant: \r\n"))+"\r\n", httpapi.MaxHeaderBytes/each-1)
	return strings.Replace(request, closing, more+closing, 1)
}

func always(request string) func(int) string { return func(int) string { return request } }

// numbered returns requests whose path has their number, if it has room for one.
func numbered(path, form string) func(int) string {
	return func(n int) string {
		if strings.Contains(path, "%d") {
			return post(fmt.Sprintf(path, n), form)
		}
		return post(path, form)
	}
}
