package budget

import (
	"context"
	"net/netip"
	"strings"
)

// Caller identifies whom a request is charged to. It is the name of an API key, one of the constants below, or the
// result of [CallerAt] or [RenewerOf]. It has the same meaning on every node, and is shorter than 256 bytes.
type Caller string

// The callers that are not API keys. The name of a key cannot be empty or start with "@".
const (
	// Local is the node itself and, if the API requires no keys, all clients on its host. Those clients cannot be told
	// apart, so Local may use a whole budget.
	Local Caller = ""
	// Anonymous is every client that presents no key to a node that has keys.
	Anonymous Caller = "@anonymous"
	// Admin is every client of the admin socket.
	Admin Caller = "@admin"
	// OtherNodes is the Local of all other nodes, in a budget that it shares with the Local of this one.
	OtherNodes Caller = "@nodes"
)

// RenewerOf returns the caller with which nodes renew the holds and waiters of an API key, whose name may be empty. These
// renewals must wait neither behind the key's requests, nor behind those for another key that has leaked its holds.
func RenewerOf(keyName string) Caller { return Caller("@renewer:" + keyName) }

// CallerAt returns the caller for a remote client of an API that requires no keys.
func CallerAt(addr netip.Addr) Caller {
	text := append(make([]byte, 0, 64), '@')
	return Caller(addr.WithZone("").AppendTo(text))
}

// KeyName returns the name of the caller's API key, or "" if it has none.
func (c Caller) KeyName() string {
	if strings.HasPrefix(string(c), "@") {
		return ""
	}
	return string(c)
}

type callerContextKey struct{}

// WithCaller returns a context whose commands and queries the Raft leader charges to c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerContextKey{}, c)
}

// CallerFrom returns the caller that was passed to [WithCaller], or Local.
func CallerFrom(ctx context.Context) Caller {
	c, _ := ctx.Value(callerContextKey{}).(Caller)
	return c
}
