//go:build nextrelease

package lease

// The nextrelease build tag makes this package simulate the next release for the upgrade test. It adds a feature
// level, an operation, and a field in every type that is stored or sent.

// OpNext is the operation that the simulated release adds. It renews a lease.
var OpNext = Op(len(opHandlers))

func init() {
	firstReleaseByLevel = append(firstReleaseByLevel, "v99.0.0")
	opHandlers = append(opHandlers, opHandler{(*Command).validateRenewOrRevokeLease, (*commandExecutor).renewLease})
}

// atNextReleaseLevel is true while this process's cluster is at the simulated release's feature level. It is not
// synchronized, so another goroutine may see a change late. That is acceptable in a build that exists only for a test.
var atNextReleaseLevel bool

// FeatureLevel returns the cluster's feature level. As a side effect it updates atNextReleaseLevel, which stays current
// because every replica calls this method after each entry and each snapshot.
func (s *stateReader) FeatureLevel() FeatureLevel {
	atNextReleaseLevel = s.featureLevel == NewestLevel()
	return s.featureLevel
}

func (c *codec) extensionFields(fields ...bool) (has uint64) {
	for i, set := range append(fields, atNextReleaseLevel) {
		if set && !c.decoding {
			has |= 1 << i
		}
	}
	codecUvarint(c, &has)
	knownBits := uint64(1)<<len(fields) - 1
	switch has &^ knownBits {
	case 0:
	case knownBits + 1:
		field := "next"
		codecString(c, &field)
	default:
		c.fail(ErrNewerVersion)
	}
	return has & knownBits
}
