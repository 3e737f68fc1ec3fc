package lease

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// ValidateName checks the name of a lock or an election: 1 to MaxNameLen bytes of UTF-8 without the characters that
// [isForbiddenInName] lists. Names are compared byte for byte and are never normalized.
//
// The names "." and ".." are invalid because HTTP clients and proxies remove them from a path even if they are
// percent-encoded, so the request would reach another resource.
func ValidateName(name string) *ValidationError {
	switch name {
	case "":
		return invalidName("must not be empty")
	case ".", "..":
		return invalidName(`must not be "." or "..", which cannot be part of a URL`)
	}
	return ValidateNamePrefix(name)
}

// ValidateNamePrefix checks that prefix is the start of a valid name, and that it does not end within a character. The
// empty prefix is valid.
func ValidateNamePrefix(prefix string) *ValidationError {
	switch {
	case len(prefix) > MaxNameLen:
		return invalidName("must be at most %d bytes, got %d", MaxNameLen, len(prefix))
	case !utf8.ValidString(prefix):
		return invalidName("must be valid UTF-8")
	}
	for _, r := range prefix {
		if isForbiddenInName(r) {
			return invalidName("must not contain control characters, bidirectional controls or other "+
				"unprintable characters, got %U", r)
		}
	}
	return nil
}

func invalidName(format string, args ...any) *ValidationError {
	return &ValidationError{"name", "name " + fmt.Sprintf(format, args...)}
}

// isForbiddenInName reports whether r could make a log or a terminal misrepresent a name, or shows that the name was
// decoded incorrectly. Apply must give the same result in every build, so the list is fixed and does not use package
// unicode, whose tables change with each Unicode version.
func isForbiddenInName(r rune) bool {
	switch {
	case r < 0x20, r >= 0x7f && r <= 0x9f: // control characters
	case r == 0x61c, r == 0x200e, r == 0x200f: // bidirectional marks
	case r >= 0x202a && r <= 0x202e, r >= 0x2066 && r <= 0x2069: // bidirectional embeddings, overrides and isolates
	case r == 0x2028, r == 0x2029: // line and paragraph separators
	case r == 0xfeff, r == 0xfffe, r == 0xffff: // the byte order mark and the noncharacters that XML forbids
	case r == utf8.RuneError: // decoders substitute it for invalid input, which would merge different names
	default:
		return false
	}
	return true
}

// ValidateIdentifier checks a name that an operator chooses for a cluster, node, zone or API key: a letter or
// digit, followed by characters from [A-Za-z0-9._:-], and at most MaxIdentifierLen in total.
func ValidateIdentifier(id string) *ValidationError {
	ok := len(id) >= 1 && len(id) <= MaxIdentifierLen && isAlphanumeric(id[0])
	for i := 0; ok && i < len(id); i++ {
		ok = isAlphanumeric(id[i]) || strings.IndexByte("._:-", id[i]) >= 0
	}
	if !ok {
		return invalidName("must be a letter or digit followed by up to %d characters from A-Z a-z 0-9 . _ : -",
			MaxIdentifierLen-1)
	}
	return nil
}
