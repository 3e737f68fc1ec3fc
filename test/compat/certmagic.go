package compat

import (
	"github.com/caddyserver/certmagic"

	"github.com/sidelock/sidelock/client/locker"
)

// Storage is a certmagic.Storage that takes its locks from sidelock. All else goes to Files, such
// as a certmagic.FileStorage on a shared disk. The methods of Locker win, because those of Files
// are embedded one level deeper.
type Storage struct {
	Files
	*locker.Locker
}

// Files is where certificates are stored. Its own locks are not used.
type Files struct{ certmagic.Storage }

var (
	_ certmagic.Storage          = Storage{}
	_ certmagic.TryLocker        = Storage{}
	_ certmagic.LockLeaseRenewer = Storage{}
)
