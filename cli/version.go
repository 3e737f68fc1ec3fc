package cli

import (
	"context"

	"github.com/sidelock/sidelock/internal/version"
)

// versionCommand implements `sidelock version`.
type versionCommand struct{}

// Run prints the build information.
func (*versionCommand) Run(_ context.Context, inv *invocation) error {
	return version.Get().Print(inv.stdout)
}
