// Package openapi tests that oapi-codegen generates a working client from api/openapi.yaml. The module in testdata pins
// the generator and holds the tests that use the client. The package contains only tests. It is not intended for use by
// other modules, and any release may change it.
package openapi
