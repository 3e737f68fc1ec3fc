package cli

import "testing"

func TestVersion_PrintsBuildInfo(t *testing.T) {
	mustContain(t, invoke(t, nil, "version").stdout, "sidelock ", "go ")
}
