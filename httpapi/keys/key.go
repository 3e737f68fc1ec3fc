package keys

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Verb is a permission of a key, or a set of permissions.
type Verb uint8

// The verbs are independent: none implies another.
const (
	Read  Verb = 1 << iota // read locks, elections, leases, events, cluster status and metrics
	Write                  // acquire, renew and release
	Admin                  // force releases and remove members
)

type namedVerb struct {
	verb Verb
	name string
}

var verbs = []namedVerb{{Read, "read"}, {Write, "write"}, {Admin, "admin"}}

// String returns the verbs of a set, separated by commas.
func (v Verb) String() string {
	var words []string
	for _, known := range verbs {
		if v&known.verb != 0 {
			words = append(words, known.name)
		}
	}
	return strings.Join(words, ", ")
}

// wildcard is the prefix that covers every name.
const wildcard = "*"

// delimiters are the characters that may follow a prefix in a name.
const delimiters = ".:"

// Key is one API key, as defined in the auth file. It is immutable except for its quota, and safe for concurrent
// use.
type Key struct {
	Name    string    // for logs; not secret
	Verbs   Verb      // all permissions
	Expires time.Time // zero if the key never expires
	// Context is canceled when the key expires, or when a new file omits it or changes its permissions.
	Context context.Context

	maxLeases atomic.Uint32 // concurrent leases; 0 means unlimited
	digest    [sha256.Size]byte
	prefixes  []string // sorted, with none covering another; nil means every name
	cancel    context.CancelFunc
}

// Unrestricted is the key of a caller that does not need one. It has every verb and covers every name.
var Unrestricted = &Key{Verbs: Read | Write | Admin, Context: context.Background()}

// Scoped returns a key that may read the names covered by prefixes, or all names if there are none. It represents a
// caller that another node has already authorized.
func Scoped(prefixes []string) *Key {
	return &Key{Verbs: Read, prefixes: prefixes, Context: context.Background()}
}

// Scope returns the key's prefixes in the form that Scoped accepts.
func (k *Key) Scope() []string { return k.prefixes }

// HasAnyVerb reports whether the key has at least one of the verbs.
func (k *Key) HasAnyVerb(oneOf Verb) bool { return k.Verbs&oneOf != 0 }

// Quota returns the account that the key's leases are charged to, and the maximum number of leases. Both are zero if
// the number is unlimited.
func (k *Key) Quota() (account string, leases uint32) {
	if leases = k.maxLeases.Load(); leases > 0 {
		account = k.Name
	}
	return account, leases
}

// AllowsAllNames reports whether the key covers every name.
func (k *Key) AllowsAllNames() bool { return k.prefixes == nil }

// AllowsName reports whether the key covers name, that is, whether one of its prefixes equals name or is followed in
// name by a delimiter.
func (k *Key) AllowsName(name string) bool {
	if k.prefixes == nil {
		return true
	}
	return slices.ContainsFunc(k.prefixes, func(prefix string) bool { return prefixCovers(prefix, name) })
}

func prefixCovers(prefix, name string) bool {
	rest, ok := strings.CutPrefix(name, prefix)
	return ok && (rest == "" || strings.IndexByte(delimiters, rest[0]) >= 0)
}

// DescribePrefixes formats the key's prefixes for use in messages.
func (k *Key) DescribePrefixes() string {
	if k.prefixes == nil {
		return wildcard
	}
	if more := len(k.prefixes) - maxPrefixesShown; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(k.prefixes[:maxPrefixesShown], ", "), more)
	}
	return strings.Join(k.prefixes, ", ")
}

// NameRange is a contiguous range of sorted names: all names that start with Prefix or, if Exact is set, only the
// name Prefix itself.
type NameRange struct {
	Prefix string
	Exact  bool
}

// NameRanges returns the names that start with prefix and are covered by the key, as sorted, non-overlapping ranges.
// The result is empty if the key covers no such name.
func (k *Key) NameRanges(prefix string) []NameRange {
	if k.prefixes == nil {
		return []NameRange{{Prefix: prefix}}
	}
	var ranges []NameRange
	for _, own := range k.prefixes {
		switch {
		case strings.HasPrefix(own, prefix):
			ranges = append(ranges, NameRange{Prefix: own, Exact: true})
			for i := range len(delimiters) {
				ranges = append(ranges, NameRange{Prefix: own + delimiters[i:i+1]})
			}
		case prefixCovers(own, prefix):
			ranges = append(ranges, NameRange{Prefix: prefix})
		}
	}
	slices.SortFunc(ranges, func(a, b NameRange) int { return strings.Compare(a.Prefix, b.Prefix) })
	return ranges
}

// CommonPrefix returns the longest common prefix of all names in ranges.
func CommonPrefix(ranges []NameRange) string {
	if len(ranges) == 0 {
		return ""
	}
	common := ranges[0].Prefix
	for _, s := range ranges[1:] {
		for !strings.HasPrefix(s.Prefix, common) {
			common = common[:len(common)-1]
		}
	}
	return common
}

// equal reports whether two entries are the same key with the same name and permissions.
func (k *Key) equal(other *Key) bool {
	return k.Name == other.Name && k.digest == other.digest && k.Verbs == other.Verbs && k.Expires.Equal(other.Expires) &&
		slices.Equal(k.prefixes, other.prefixes) && k.AllowsAllNames() == other.AllowsAllNames()
}
