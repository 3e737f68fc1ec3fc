//go:build !nextrelease

package lease

// FeatureLevel returns the cluster's feature level, or 0 if the cluster has not been bootstrapped.
func (s *stateReader) FeatureLevel() FeatureLevel { return s.featureLevel }

// extensionFields encodes or decodes a bitmap that indicates which of a type's optional fields are present, and returns
// the bitmap. Each argument reports whether one optional field is set. The codec method of every type that is stored or
// sent must call it after the fixed fields, so that a later release can add fields to that type:
//
//	if has := c.extensionFields(cl.apiKeyName != "", cl.round != nil); has != 0 {
//		...
//	}
//
// Fields are listed in the order in which they were introduced. A field may be set only once the cluster's feature
// level includes it; see [firstReleaseByLevel]. Until then, the encoding is identical to that of the previous release.
func (c *codec) extensionFields(fields ...bool) (has uint64) {
	for i, set := range fields {
		if set {
			has |= 1 << i
		}
	}
	codecUvarint(c, &has)
	if has>>len(fields) != 0 {
		c.fail(ErrNewerVersion)
	}
	return has
}
