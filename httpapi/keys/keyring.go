package keys

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer/mtls"
)

// Keyring is the set of keys currently in effect. The zero value is an empty keyring. It is safe for concurrent use.
type Keyring struct {
	// OnChange, if set, is called when a reload changes the keys, with the names of the removed and the added keys. A
	// modified key appears in both lists, even if only its quota changed.
	OnChange func(removed, added []string)

	loadMu sync.Mutex
	keys   atomic.Value // []*Key
}

// Load replaces all keys with those in the given file content, and cancels the Context of each removed or changed
// key. On error, the previous keys stay in effect. The error never contains a secret.
func (kr *Keyring) Load(file []byte) error {
	loaded, err := parseAuthFile(file)
	if err != nil {
		return err
	}
	kr.loadMu.Lock()
	defer kr.loadMu.Unlock()
	previous := kr.currentKeys()
	retained := map[*Key]bool{}
	removed := []string{}
	added := []string{}
	for i, k := range loaded {
		if at := slices.IndexFunc(previous, k.sameCredentialAndPermissions); at >= 0 {
			old := previous[at]
			quota := k.maxLeases.Load()
			if old.maxLeases.Swap(quota) != quota { // update in place, so that open pipelines see it too
				removed = append(removed, k.Name)
				added = append(added, k.Name)
			}
			loaded[i] = old
			retained[old] = true
			continue
		}
		k.initContext()
		added = append(added, k.Name)
	}
	for _, k := range loaded {
		isOtherWriter := func(other *Key) bool { return other.Name != k.Name && other.HasAnyVerb(Write) }
		k.hasOtherWriters.Store(slices.ContainsFunc(loaded, isOtherWriter))
	}
	// Store the new keys first: a client that reconnects because its key's Context was canceled must be checked
	// against the new file.
	kr.keys.Store(loaded)
	for _, old := range previous {
		if !retained[old] {
			old.cancelContext()
			removed = append(removed, old.Name)
		}
	}
	if kr.OnChange != nil && len(previous) > 0 && len(removed)+len(added) > 0 {
		kr.OnChange(removed, added)
	}
	return nil
}

func (k *Key) initContext() {
	if k.Expires.IsZero() {
		k.Context, k.cancelContext = context.WithCancel(context.Background())
	} else {
		k.Context, k.cancelContext = context.WithDeadline(context.Background(), k.Expires)
	}
}

// ExpiryWarning returns a message that lists the keys that expire within mtls.ExpiryWarningPeriod, with their dates, or
// "" if there are none. A nil Keyring has no keys.
func (kr *Keyring) ExpiryWarning(now time.Time) string {
	var soon []string
	for _, k := range kr.currentKeys() {
		if left := k.Expires.Sub(now); left > 0 && left < mtls.ExpiryWarningPeriod {
			soon = append(soon, k.Name+" on "+k.Expires.UTC().Format(time.DateOnly))
		}
	}
	if len(soon) == 0 {
		return ""
	}
	return "API keys are about to expire: " + strings.Join(soon, ", ") +
		"; issue new keys to their clients, or change `expires` in the auth file"
}

// Len returns the number of keys. A nil Keyring has no keys.
func (kr *Keyring) Len() int { return len(kr.currentKeys()) }

func (kr *Keyring) currentKeys() []*Key {
	if kr == nil {
		return nil
	}
	keys, _ := kr.keys.Load().([]*Key)
	return keys
}

// Find returns the key that a caller presented, or nil if it is unknown. Its timing reveals nothing about the keys,
// because it always compares all digests in constant time.
func (kr *Keyring) Find(sent string) *Key {
	sum := sha256.Sum256([]byte(sent))
	keys := kr.currentKeys()
	found := -1
	for i := range keys {
		found = subtle.ConstantTimeSelect(subtle.ConstantTimeCompare(sum[:], keys[i].digest[:]), i, found)
	}
	if found < 0 {
		return nil
	}
	return keys[found]
}
