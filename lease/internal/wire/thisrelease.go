//go:build !nextrelease

package wire

// nextReleaseField does nothing, except in the build for the upgrade test; see nextrelease.go.
func (*Codec) nextReleaseField() {}
