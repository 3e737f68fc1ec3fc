//go:build !nextrelease

package lease

// FeatureLevel returns the cluster's feature level, or 0 if the cluster has not been bootstrapped.
func (s *stateReader) FeatureLevel() FeatureLevel { return s.featureLevel }
