// Package api defines the JSON types of the sidelock HTTP API: response bodies, stream messages and error codes.
//
// The types mirror the schemas in openapi.yaml, and a test checks that they match. If a type covers several schemas,
// its comment lists them. A field is a pointer if it can be null, or if it is optional and its zero value must be
// distinguishable from its absence. To call a sidecar from Go, use [Client] in package client.
//
// [Client]: https://pkg.go.dev/github.com/sidelock/sidelock/client#Client
package api

import (
	_ "embed"
	"time"
)

//go:embed openapi.yaml
var openAPI []byte

// OpenAPI returns the OpenAPI description that each sidecar serves at /openapi.yaml.
func OpenAPI() []byte { return openAPI }

// Milliseconds is a duration in whole milliseconds.
type Milliseconds uint64

// MillisecondsOf converts d to Milliseconds. It rounds down so that a remaining time is never overstated, and returns
// 0 if d is negative.
func MillisecondsOf(d time.Duration) Milliseconds { return Milliseconds(max(0, d.Milliseconds())) }

// maxMilliseconds is 100 years, which fits in a time.Duration.
const maxMilliseconds Milliseconds = 100 * 365 * 24 * 60 * 60 * 1000

// Duration returns m as a time.Duration, capped at 100 years.
func (m Milliseconds) Duration() time.Duration {
	return time.Duration(min(m, maxMilliseconds)) * time.Millisecond
}
