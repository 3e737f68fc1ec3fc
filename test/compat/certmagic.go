package compat

import (
	"github.com/caddyserver/certmagic"

	"github.com/sidelock/sidelock/client/locker"
)

// Storage is a certmagic.Storage that uses sidelock for locking and delegates everything else to Files, for example a
// certmagic.FileStorage on a shared disk. The methods of Locker take precedence because those of Files are embedded
// one level deeper.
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
