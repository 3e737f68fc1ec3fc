package client

import (
	"context"
	"slices"
)

// enclosingGrantKey is the context key for the grant of a resource under which the caller runs. Goroutines have no
// identity, so only the context can show that an acquire is nested (issue 67).
type enclosingGrantKey struct {
	client *Client
	kind   Kind
	name   string
}

// Value returns the grant for an [enclosingGrantKey] that names one of its resources, unless the grant has ended.
func (gc grantContext) Value(key any) any {
	g := gc.grant
	k, ok := key.(enclosingGrantKey)
	if !ok || k.client != g.client || k.kind != g.kind || !slices.Contains(g.names, k.name) || g.resourceFreed.Load() {
		return gc.Context.Value(key)
	}
	select {
	case <-g.releaseDone: // it was abandoned
		return gc.Context.Value(key)
	default:
		return g
	}
}

// enclosingGrant returns a grant of one of the names from whose context ctx derives, or nil if there is none.
func (c *Client) enclosingGrant(ctx context.Context, kind Kind, names []string) *grant {
	for _, name := range names {
		if g, ok := ctx.Value(enclosingGrantKey{c, kind, name}).(*grant); ok {
			return g
		}
	}
	return nil
}
