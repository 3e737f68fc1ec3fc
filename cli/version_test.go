package cli

import (
	"os"
	"regexp"
	"testing"
)

// A binary linked against the C library does not start on systems that have an older version or none.
func TestMakefile_Build_LinksNoCLibrary(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`\nbuild:.*\n\tCGO_ENABLED=0 go build`).Match(makefile) {
		t.Error("make build does not set CGO_ENABLED=0")
	}
}

func TestVersion_PrintsBuildInfo(t *testing.T) {
	mustContain(t, invoke(t, nil, "version").stdout, "sidelock ", "go ")
}
