package httpapi

import (
	"slices"

	"github.com/sidelock/sidelock/lease"
)

// requiredLevel maps a parameter name or route op to the feature level that it requires. Those that are not listed
// have existed since the first release.
var requiredLevel = map[string]lease.Level{}

// needsHigherLevel reports whether older nodes in the cluster would not understand the named parameter or operation.
func (a *API) needsHigherLevel(name string) bool { return a.node.Level() < requiredLevel[name] }

// checkFeatureLevel rejects parameters and operations that older nodes in the cluster would not understand.
func (a *API) checkFeatureLevel(op string, given paramSet) *problem {
	if len(requiredLevel) == 0 {
		return nil
	}
	for _, name := range append(given.names(), op) {
		if a.needsHigherLevel(name) {
			return invalidRequest(name,
				"%s requires sidelock %s and becomes available one day after the last node is upgraded; see `sidelock status`",
				name, requiredLevel[name].Release())
		}
	}
	return nil
}

// availableRoutes returns the routes that are usable at the cluster's current feature level.
func (a *API) availableRoutes() []route {
	return slices.DeleteFunc(slices.Clone(a.routes), func(r route) bool { return a.needsHigherLevel(r.op) })
}
