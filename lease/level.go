package lease

// Level is a cluster's feature level, which determines the operations and fields that the cluster uses. The Raft
// leader raises it once every node has supported the next level for a day. Until then, a release writes exactly the
// same bytes as its predecessor, so nodes can be upgraded one at a time and downgraded again.
type Level uint32

// levels lists the first release that supports each level, starting at level 1. Any change to the behavior of Apply
// also needs a new level and must be conditional on [State.Level].
var levels = []string{"v1.0.0"}

// NewestLevel returns the highest level that this build supports.
func NewestLevel() Level { return Level(len(levels)) }

// Release returns the first release that supports the level, or "" if this build does not support it.
func (l Level) Release() string {
	if l < 1 || l > NewestLevel() {
		return ""
	}
	return levels[l-1]
}

// NewerError means that the cluster uses features that this build does not support. It wraps [ErrNewer].
type NewerError struct{ Release string } // the first release that supports them

func (e *NewerError) Error() string {
	return "written by a newer version of sidelock; this data needs " + e.Release + " or a later release"
}

func (e *NewerError) Unwrap() error { return ErrNewer }

// level encodes or decodes a feature level along with its release, so that an older build can report which release is
// needed. It precedes everything that a later release may change.
func (c *codec) level(l *Level) {
	release := l.Release()
	uvarint(c, l)
	str(c, &release)
	if c.decoding && *l > NewestLevel() {
		c.fail(&NewerError{release})
	}
}
