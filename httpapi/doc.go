// Package httpapi implements the HTTP API of a sidecar: routes, strict decoding, errors and access
// control. It is not for other modules: any release may change it.
//
// The package makes no decisions about locks. Every call passes the steps of call.run, and the last one is the
// handler of its route. docs/design.md shows the path of a request, and where to change what.
//
// connection.go records how each connection ended, because a hold ends when its client closes the
// connection. tls.go adds TLS and preserves that information.
//
// The contract for callers is openapi.yaml in package api. Sidecars serve it, and the tests check
// every answer against it.
//
// Two rules are essential. First, a request that this package refuses causes no log entry. Second,
// an error either means that nothing happened, or has the code outcome_unknown. If a handler fails
// after it passed a command to the node, the answer is always outcome_unknown.
package httpapi
