// Package version reports from which sources this program was built.
package version

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
)

const raftModule = "github.com/hashicorp/raft"

// Info has the versions from which this binary was built.
type Info struct {
	Version string // of sidelock; "devel" where the build does not know
	Commit  string // with "+changes" if the tree was not clean; empty where the build does not know
	Go      string
	Raft    string // of hashicorp/raft; empty where the binary does not contain it
}

// A release sets these where its source has no version of its own, as in the image's build context:
//
//	go build -ldflags '-X github.com/sidelock/sidelock/internal/version.stampedVersion=v1.2.3 -X github.com/sidelock/sidelock/internal/version.stampedCommit=abc123'
var stampedVersion, stampedCommit string

// Get returns the stamped version and commit, else the build information that Go puts into
// every binary.
func Get() Info {
	v := Info{Version: "devel", Go: runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		v = versionOf(info)
	}
	v.Version, v.Commit = cmp.Or(stampedVersion, v.Version), cmp.Or(stampedCommit, v.Commit)
	return v
}

func versionOf(info *debug.BuildInfo) Info {
	v := Info{Version: info.Main.Version, Go: info.GoVersion}
	if v.Version == "" || v.Version == "(devel)" {
		v.Version = "devel"
	}
	changed := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = s.Value
		case "vcs.modified":
			changed = s.Value == "true"
		}
	}
	if v.Commit != "" && changed {
		v.Commit += "+changes"
	}
	for _, module := range info.Deps {
		if module.Path == raftModule {
			if module.Replace != nil {
				module = module.Replace
			}
			v.Raft = module.Version
		}
	}
	return v
}

// Print writes the output of `sidelock version`.
func (v Info) Print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "sidelock %s\ncommit   %s\ngo       %s\nraft     %s\n",
		v.Version, cmp.Or(v.Commit, "unknown"), v.Go, cmp.Or(v.Raft, "unknown"))
	return err
}
