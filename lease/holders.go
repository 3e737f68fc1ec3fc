package lease

import (
	"cmp"
	"iter"
	"sort"

	"github.com/tidwall/btree"
)

// Most resources have at most one holder, which is stored in the resource's row. Further holders are kept in ordered
// sets derived from the claims, so that a change does not have to rewrite a list of all holders.

// holdersOf iterates over the claims that hold a resource in grant order, which is also their order of arrival.
func (t *tables) holdersOf(k resourceKey, res *resource) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if res.holders == 0 || !yield(res.firstHolder) || res.holders == 1 {
			return
		}
		t.holders.forResource(k)(yield)
	}
}

// hasCurrentGrant reports whether a resource has a holder whose grant has not ended.
func (t *tables) hasCurrentGrant(k resourceKey, res *resource) bool {
	for id := range t.holdersOf(k, res) {
		if cl, _ := t.claims.Get(id); cl.endReason == NotEnded {
			return true
		}
	}
	return false
}

// holderByToken returns the holding claim with the given token, or the zero value. It uses binary search, because
// later claims have greater tokens.
func (t *tables) holderByToken(k resourceKey, token Token) claim {
	res := t.resource(k)
	cl, _ := t.claims.Get(res.firstHolder)
	if res.holders > 1 && cl.token < token {
		first := t.holders.rank(claimRef{k, 0})
		at := func(i int) claim {
			found, _ := t.holders.GetAt(first + i)
			cl, _ := t.claims.Get(found.claim)
			return cl
		}
		last := res.holders - 2
		cl = at(sort.Search(last, func(i int) bool { return at(i).token >= token }))
	}
	if cl.token != token {
		return claim{}
	}
	return cl
}

// addHolder adds a claim to the holders of a resource. The caller must store both.
func (s *writer) addHolder(k resourceKey, res *resource, cl *claim) {
	if res.holders++; res.holders == 1 {
		res.firstHolder = cl.id
	} else {
		s.holders.Set(claimRef{k, cl.id})
	}
	s.limits.add(k, res, cl)
}

// removeHolder deletes a holding claim. The caller must store the resource.
func (s *writer) removeHolder(k resourceKey, res *resource, cl claim) {
	res.holders--
	switch {
	case res.holders == 0:
		res.firstHolder = 0
	case cl.id == res.firstHolder: // move the next holder into the row
		res.firstHolder = s.holders.first(k)
		s.holders.Delete(claimRef{k, res.firstHolder})
	default:
		s.holders.Delete(claimRef{k, cl.id})
	}
	s.limits.remove(k, res, &cl)
	s.deleteClaim(cl)
}

// limitIndex orders the holders of each shared resource by their limit.
type limitIndex struct{ *btree.BTreeG[holderLimit] }

type holderLimit struct {
	resourceKey
	limit uint32
	claim uint64
}

func newLimitIndex() limitIndex {
	less := func(a, b holderLimit) bool {
		if a.resourceKey != b.resourceKey {
			return a.resourceKey.less(b.resourceKey)
		}
		return cmp.Or(cmp.Compare(a.limit, b.limit), cmp.Compare(a.claim, b.claim)) < 0
	}
	return limitIndex{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

// add records the limit of a new holder and updates the resource's minLimit. Limits 0 and 1 need no entry: 0 allows
// any number of holders, and an exclusive holder is the only one.
func (l limitIndex) add(k resourceKey, res *resource, cl *claim) {
	if cl.limit > 1 {
		l.Set(holderLimit{k, cl.limit, cl.id})
	}
	if cl.limit > 0 && (res.minLimit == 0 || cl.limit < res.minLimit) {
		res.minLimit = cl.limit
	}
}

// remove undoes add.
func (l limitIndex) remove(k resourceKey, res *resource, cl *claim) {
	l.Delete(holderLimit{k, cl.limit, cl.id})
	res.minLimit = 0
	l.Ascend(holderLimit{resourceKey: k}, func(first holderLimit) bool {
		if first.resourceKey == k {
			res.minLimit = first.limit
		}
		return false
	})
}
