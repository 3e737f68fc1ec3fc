package lease

import (
	"iter"
	"sort"

	"github.com/tidwall/btree"
)

// claimSet is an ordered set of claims across all resources, derived from the claims table. Serial numbers increase,
// so each resource's claims are in order of arrival.
type claimSet struct{ *btree.BTreeG[claimRef] }

type claimRef struct {
	resourceKey
	claimID uint64
}

func claimRefLess(a, b claimRef) bool {
	if a.resourceKey != b.resourceKey {
		return a.resourceKey.less(b.resourceKey)
	}
	return a.claimID < b.claimID
}

func newClaimSet() claimSet {
	return claimSet{btree.NewBTreeGOptions(claimRefLess, btree.Options{NoLocks: true})}
}

// forResource iterates over the claims of a resource in order of arrival.
func (s claimSet) forResource(k resourceKey) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		s.Ascend(claimRef{k, 0}, func(ref claimRef) bool { return ref.resourceKey == k && yield(ref.claimID) })
	}
}

// first returns the first claim of a resource, or 0 if there is none.
func (s claimSet) first(k resourceKey) uint64 {
	for id := range s.forResource(k) {
		return id
	}
	return 0
}

// rank returns the number of claims that precede ref, across all resources.
func (s claimSet) rank(ref claimRef) int {
	return sort.Search(s.Len(), func(i int) bool {
		at, _ := s.GetAt(i)
		return !s.Less(at, ref)
	})
}

// nextWaiter returns the claim at the head of a resource's queue, or the zero value.
func (t *tables) nextWaiter(k resourceKey) claim {
	cl, _ := t.claims.Get(t.waiters.first(k))
	return cl
}

// queuePosition returns a waiter's 1-based position in its queue. Each call takes a few microseconds, which adds up
// when one command renews [MaxRenewalsPerCommand] waiters. For a request that waits for several locks, callers
// therefore compute only the position of the first claim.
func (t *tables) queuePosition(cl *claim) int {
	k := cl.key()
	return t.waiters.rank(claimRef{k, cl.id}) - t.waiters.rank(claimRef{k, 0}) + 1
}
