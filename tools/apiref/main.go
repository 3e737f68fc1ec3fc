// Command apiref prints the Markdown reference of the HTTP API, generated from its OpenAPI specification.
//
//	go run ./tools/apiref api/openapi.yaml
//
// A test checks that docs/reference/http-api.md matches this output, and rewrites the page on request:
//
//	go test -tags e2e ./tools/apiref -update
//
// The generator supports only the OpenAPI constructs that the specification uses. It fails on any other construct, so
// the page cannot silently omit part of the specification.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: apiref OPENAPI_FILE")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "apiref:", err)
		os.Exit(1)
	}
}

func run(path string) error {
	source, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := generate(source)
	if err != nil {
		return err
	}
	_, err = fmt.Print(page)
	return err
}
