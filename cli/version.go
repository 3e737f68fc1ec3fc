package cli

import (
	"github.com/sidelock/sidelock/internal/version"
)

// versionCommand is `sidelock version`.
type versionCommand struct{}

// Run prints what the binary was built from.
func (*versionCommand) Run(call *call) error { return version.Get().Print(call.stdout) }
