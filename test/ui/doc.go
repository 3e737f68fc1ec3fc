// Package ui tests the /ui page in headless Chromium against real sidecars.
//
// It is a separate module for two reasons. First, `go test ./...` in the main module must not require a browser, and
// our tests do not skip themselves, so these have to be run explicitly, as `make e2e` does. Second, users of the
// client package and vulnerability scanners that read go.mod should not see a browser automation dependency. The cost
// is that this go.mod repeats the requirements of the main module. When those change, run `go mod tidy` here too;
// `.ci/run` enforces this.
//
//	cd test/ui && go test ./...
//	cd test/ui && go test -run Pictures -pictures ../../docs/ui
//
// The second command regenerates the screenshots in docs/operations/monitoring.md. Install the Inter font first
// (Debian's package is called fonts-inter), so that they match the existing ones.
package ui
