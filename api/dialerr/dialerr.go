// Package dialerr classifies connection errors for the Go client and the command line. It is not intended for other use,
// and any release may change it.
package dialerr

import (
	"errors"
	"net"
)

// Is reports whether err is a failure to look up a host or to connect to it, so that no request was sent.
func Is(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" || errors.As(err, new(*net.DNSError))
}
