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

	"github.com/sidelock/sidelock/internal/peer/mtls"
)

// Ring is the set of keys that are in effect. The zero value has none. It is safe for concurrent
// use.
type Ring struct {
	// Changed, if set, is called when a file has other keys than the one before, with the names of those that it
	// lacks and of those that are new. A key that has changed is in both, also if only its quota has.
	Changed func(ended, added []string)

	loading sync.Mutex
	keys    atomic.Value // []*Key
}

// Load replaces all keys with those in the content of a file. The Life of each removed or changed
// key ends. After an error the previous keys stay in effect. The error contains no secret.
func (r *Ring) Load(file []byte) error {
	loaded, err := parse(file)
	if err != nil {
		return err
	}
	r.loading.Lock()
	defer r.loading.Unlock()
	before := r.all()
	stay, ended, added := map[*Key]bool{}, []string{}, []string{}
	for i, k := range loaded {
		if at := slices.IndexFunc(before, k.same); at >= 0 {
			old := before[at]
			quota := k.maxLeases.Load()
			if old.maxLeases.Swap(quota) != quota { // for open pipelines too
				ended, added = append(ended, k.Name), append(added, k.Name)
			}
			loaded[i], stay[old] = old, true
			continue
		}
		k.live()
		added = append(added, k.Name)
	}
	// Store first: a client that reconnects after the end of its key's Life must be checked against
	// the new file.
	r.keys.Store(loaded)
	for _, old := range before {
		if !stay[old] {
			old.end()
			ended = append(ended, old.Name)
		}
	}
	if r.Changed != nil && len(before) > 0 && len(ended)+len(added) > 0 {
		r.Changed(ended, added)
	}
	return nil
}

func (k *Key) live() {
	if k.Expires.IsZero() {
		k.Life, k.end = context.WithCancel(context.Background())
	} else {
		k.Life, k.end = context.WithDeadline(context.Background(), k.Expires)
	}
}

// ExpireSoon names the keys that expire within mtls.ExpiryWarning, with their dates. It returns "" if there are
// none. A nil Ring has none.
func (r *Ring) ExpireSoon(now time.Time) string {
	var soon []string
	for _, k := range r.all() {
		if left := k.Expires.Sub(now); left > 0 && left < mtls.ExpiryWarning {
			soon = append(soon, k.Name+" on "+k.Expires.UTC().Format(time.DateOnly))
		}
	}
	if len(soon) == 0 {
		return ""
	}
	return "API keys expire: " + strings.Join(soon, ", ") +
		"; give their callers others, or change `expires` in the access file"
}

// Len returns the number of keys. A nil Ring has none.
func (r *Ring) Len() int { return len(r.all()) }

func (r *Ring) all() []*Key {
	if r == nil {
		return nil
	}
	keys, _ := r.keys.Load().([]*Key)
	return keys
}

// Find returns the key that a caller has sent, or nil if it is unknown. Its duration reveals
// nothing about the keys: it compares digests in constant time, and always all of them.
func (r *Ring) Find(sent string) *Key {
	sum, keys := sha256.Sum256([]byte(sent)), r.all()
	found := -1
	for i := range keys {
		found = subtle.ConstantTimeSelect(subtle.ConstantTimeCompare(sum[:], keys[i].sum[:]), i, found)
	}
	if found < 0 {
		return nil
	}
	return keys[found]
}
