package keys

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Verb is a bit set of the permissions (read, write and admin) that an API key can have.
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

var verbNames = []namedVerb{{Read, "read"}, {Write, "write"}, {Admin, "admin"}}

// String returns the verbs of a set, separated by commas.
func (v Verb) String() string {
	var words []string
	for _, known := range verbNames {
		if v&known.verb != 0 {
			words = append(words, known.name)
		}
	}
	return strings.Join(words, ", ")
}

// wildcardPrefix is the prefix that covers every name.
const wildcardPrefix = "*"

// Key is one entry of the auth file, for which a caller presents either a secret or a client certificate. It is
// immutable except for its quota, and safe for concurrent use. Compare keys by Name, because they may be copies.
type Key struct {
	Name    string    // for logs; not secret
	Verbs   Verb      // all permissions
	Expires time.Time // zero if the key never expires
	// Context is canceled when the key expires, or when a new file omits it or changes its permissions.
	Context context.Context

	maxLeases       *atomic.Uint32 // concurrent leases, shared with all copies; 0 means unlimited
	hasOtherWriters *atomic.Bool   // whether a key with another name can write; shared with all copies
	credential
	prefixes      []string // sorted, with none covering another; nil means every name
	cancelContext context.CancelFunc
}

// credential is what a caller must present to use a key. Only one of its fields is set.
type credential struct {
	digest [sha256.Size]byte // of the secret
	san    string            // subject alternative name of a client certificate
}

// Unrestricted is the key of a caller that does not need one. It has every verb and covers every name.
var Unrestricted = &Key{Verbs: Read | Write | Admin, Context: context.Background()}

// NewReadOnlyKey returns a read-only key for the names under prefixes, or for all names if prefixes is empty. A member
// uses such a key to filter an event stream that it serves through a proxy node. The key needs no secret, because the
// proxy has already authenticated the client.
func NewReadOnlyKey(prefixes []string) *Key {
	return &Key{Verbs: Read, prefixes: prefixes, Context: context.Background()}
}

// Prefixes returns the name prefixes that the key may access, or nil if it may access every name.
func (k *Key) Prefixes() []string { return k.prefixes }

// HasAnyVerb reports whether the key has at least one of the verbs.
func (k *Key) HasAnyVerb(oneOf Verb) bool { return k.Verbs&oneOf != 0 }

// LeaseQuota returns the name under which the cluster counts this key's leases, and the maximum number of them, or 0 if
// there is none. The name is empty if the key has no quota and no other key can write, so that it may use the whole
// capacity of the cluster.
func (k *Key) LeaseQuota() (account string, leases uint32) {
	if k.maxLeases == nil { // not from an auth file
		return "", 0
	}
	if leases = k.maxLeases.Load(); leases > 0 || k.hasOtherWriters.Load() {
		account = k.Name
	}
	return account, leases
}

// AllowsAllNames reports whether the key covers every name.
func (k *Key) AllowsAllNames() bool { return k.prefixes == nil }

// AllowsName reports whether the key may access the named resource. A prefix matches a name that equals it, or that
// continues with ".", "/" or ":". For example, the prefix web matches web, web.7 and web/7, but not web-7.
func (k *Key) AllowsName(name string) bool {
	if k.prefixes == nil {
		return true
	}
	return slices.ContainsFunc(k.prefixes, func(prefix string) bool { return lease.PrefixCovers(prefix, name) })
}

// AllowsPrefix reports whether the key may access every name that starts with prefix.
func (k *Key) AllowsPrefix(prefix string) bool {
	return k.AllowsName(prefix + "\x00") // stands for any continuation, because no key's prefix contains it
}

// maxPrefixesShown is the number of prefixes that an error message lists. The rest are only counted.
const maxPrefixesShown = 8

// DescribePrefixes formats the key's prefixes for use in messages.
func (k *Key) DescribePrefixes() string {
	if k.prefixes == nil {
		return wildcardPrefix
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
			for i := range len(lease.PrefixDelimiters) {
				ranges = append(ranges, NameRange{Prefix: own + lease.PrefixDelimiters[i:i+1]})
			}
		case lease.PrefixCovers(own, prefix):
			ranges = append(ranges, NameRange{Prefix: prefix})
		}
	}
	slices.SortFunc(ranges, func(a, b NameRange) int { return strings.Compare(a.Prefix, b.Prefix) })
	return ranges
}

// CommonPrefixOfRanges returns the longest common prefix of all names in ranges.
func CommonPrefixOfRanges(ranges []NameRange) string {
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

// sameCredentialAndPermissions reports whether two entries are the same key with the same name and permissions.
func (k *Key) sameCredentialAndPermissions(other *Key) bool {
	return k.Name == other.Name && k.credential == other.credential && k.Verbs == other.Verbs &&
		k.Expires.Equal(other.Expires) &&
		slices.Equal(k.prefixes, other.prefixes) && k.AllowsAllNames() == other.AllowsAllNames()
}
