//go:build nextrelease

package wire

// AtNextReleaseLevel is true while this process's cluster is at the simulated release's feature level. It is not
// synchronized, so another goroutine may see a change late. That is acceptable in a build that exists only for a test.
var AtNextReleaseLevel bool

// nextReleaseField encodes or decodes the field that the simulated release adds to every type.
func (c *Codec) nextReleaseField() {
	var value string
	if !c.decoding && AtNextReleaseLevel {
		value = "next"
	}
	String(c, 1000, &value)
}
