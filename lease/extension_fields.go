//go:build !nextrelease

package lease

// Level returns the cluster's feature level, or 0 if the cluster has not been bootstrapped.
func (s *reader) Level() Level { return s.level }

// extensionFields encodes or decodes a bitmap of the optional fields that are set, and returns it. It must be the
// last call for every type that is stored or sent, so that any type can gain fields later:
//
//	if has := c.extensionFields(cl.keyName != "", cl.priority != 0); has != 0 {
//		...
//	}
//
// Fields are listed in the order in which they were introduced. A field may be set only once the cluster's feature
// level includes it; see [levels]. Until then, a release writes the same bytes as its predecessor.
func (c *codec) extensionFields(fields ...bool) (has uint64) {
	for i, set := range fields {
		if set {
			has |= 1 << i
		}
	}
	uvarint(c, &has)
	if has>>len(fields) != 0 {
		c.fail(ErrNewer)
	}
	return has
}
