//go:build nextrelease

package lease

// The nextrelease build tag makes this package simulate the next release for the upgrade test. It adds a feature
// level, an operation, and a field in every type that is stored or sent.

// OpNext is the operation that the simulated release adds. It renews a lease.
var OpNext = Op(len(operations))

func init() {
	levels = append(levels, "v99.0.0")
	operations = append(operations, operation{(*Command).checkLease, (*applier).renewLease})
}

// raised is true while this process's cluster is at the simulated release's feature level. A reader may observe a
// change late, which only a test could notice.
var raised bool

// Level returns the cluster's feature level and updates raised. Every replica calls it after each entry and each
// snapshot.
func (s *reader) Level() Level {
	raised = s.level == NewestLevel()
	return s.level
}

func (c *codec) extensionFields(fields ...bool) (has uint64) {
	for i, set := range append(fields, raised) {
		if set && !c.decoding {
			has |= 1 << i
		}
	}
	uvarint(c, &has)
	known := uint64(1)<<len(fields) - 1
	switch has &^ known {
	case 0:
	case known + 1:
		field := "next"
		str(c, &field)
	default:
		c.fail(ErrNewer)
	}
	return has & known
}
