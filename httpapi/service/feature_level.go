package service

import (
	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/lease"
)

// RequiredFeatureLevel maps the name of a parameter or operation to the cluster feature level that it requires. Names
// that are not listed have existed since level 1. It must not be modified while requests are served.
var RequiredFeatureLevel = map[string]lease.FeatureLevel{}

// NeedsHigherFeatureLevel reports whether older nodes in the cluster would not understand the named parameter or
// operation.
func (s *Service) NeedsHigherFeatureLevel(name string) bool {
	return s.Node.FeatureLevel() < RequiredFeatureLevel[name]
}

// CheckFeatureLevel rejects parameters and operations that older nodes in the cluster would not understand. given
// returns the names of the parameters.
func (s *Service) CheckFeatureLevel(op string, given func() []string) *apierr.Problem {
	if len(RequiredFeatureLevel) == 0 {
		return nil
	}
	for _, name := range append(given(), op) {
		if s.NeedsHigherFeatureLevel(name) {
			return apierr.InvalidRequest(name,
				"%s requires sidelock %s and becomes available one day after the last node is upgraded; see `sidelock status`",
				name, RequiredFeatureLevel[name].FirstRelease())
		}
	}
	return nil
}
