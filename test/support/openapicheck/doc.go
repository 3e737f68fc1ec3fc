// Package openapicheck validates HTTP responses against an OpenAPI spec, so that tests at any level can verify that
// the spec is accurate. It is only for use in tests.
package openapicheck
