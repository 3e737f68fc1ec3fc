package api

import "regexp"

// MaxNameBytes is the maximum length of the name of a lock or an election.
const MaxNameBytes = 255

// forbiddenInName also matches invalid UTF-8, which package regexp reads as U+FFFD.
var forbiddenInName = regexp.MustCompile(
	`[\x00-\x1f\x7f-\x9f\x{61c}\x{200e}\x{200f}\x{2028}-\x{202e}\x{2066}-\x{2069}\x{feff}\x{fffd}-\x{ffff}]`)

// IsValidName reports whether a sidecar accepts name as the name of a lock or an election. A name is 1 to
// [MaxNameBytes] bytes of UTF-8, other than "." and "..". It must not contain control characters, bidirectional
// controls, line or paragraph separators, U+FEFF, or U+FFFD to U+FFFF.
func IsValidName(name string) bool {
	return name != "" && len(name) <= MaxNameBytes && name != "." && name != ".." && !forbiddenInName.MatchString(name)
}
