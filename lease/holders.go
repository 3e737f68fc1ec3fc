package lease

import (
	"cmp"
	"iter"
	"sort"

	"github.com/tidwall/btree"
)

// Most names have one holder at most. It is in the row of the name. Further holders are in ordered
// sets, which are derived from the places. So the cost of a change does not depend on the number of
// holders.

// holdersOf returns the places that hold the name n, in the order of their grants. This is the order of
// arrival too.
func (t *tables) holdersOf(k nameKey, n *name) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if n.holders == 0 || !yield(n.holder) || n.holders == 1 {
			return
		}
		t.holders.of(k)(yield)
	}
}

// hasCurrentGrant reports whether the name n has a holder whose grant has not ended.
func (t *tables) hasCurrentGrant(k nameKey, n *name) bool {
	for id := range t.holdersOf(k, n) {
		if p, _ := t.places.Get(id); p.ended == NotEnded {
			return true
		}
	}
	return false
}

// holderWith returns the holder's place whose grant has a token, or the zero value. Later places have
// greater tokens.
func (t *tables) holderWith(k nameKey, token Token) place {
	n := t.name(k)
	p, _ := t.places.Get(n.holder)
	if n.holders > 1 && p.token < token {
		first := t.holders.rank(namedPlace{k, 0})
		at := func(i int) place {
			found, _ := t.holders.GetAt(first + i)
			p, _ := t.places.Get(found.place)
			return p
		}
		last := n.holders - 2
		p = at(sort.Search(last, func(i int) bool { return at(i).token >= token }))
	}
	if p.token != token {
		return place{}
	}
	return p
}

// addHolder adds a place to the holders of the name n. The caller stores both.
func (s *records) addHolder(k nameKey, n *name, p *place) {
	if n.holders++; n.holders == 1 {
		n.holder = p.id
	} else {
		s.holders.Set(namedPlace{k, p.id})
	}
	s.limits.add(k, n, p)
}

// removeHolder deletes the place of a holder of the name n. The caller stores the name.
func (s *records) removeHolder(k nameKey, n *name, p place) {
	n.holders--
	switch {
	case n.holders == 0:
		n.holder = 0
	case p.id == n.holder: // the next one moves to the row
		n.holder = s.holders.first(k)
		s.holders.Delete(namedPlace{k, n.holder})
	default:
		s.holders.Delete(namedPlace{k, p.id})
	}
	s.limits.remove(k, n, &p)
	s.dropPlace(p)
}

// limits has the limit of each holder of a shared name.
type limits struct{ *btree.BTreeG[holderLimit] }

type holderLimit struct {
	nameKey
	limit uint32
	place uint64
}

func newLimits() limits {
	less := func(a, b holderLimit) bool {
		if a.nameKey != b.nameKey {
			return a.nameKey.less(b.nameKey)
		}
		return cmp.Or(cmp.Compare(a.limit, b.limit), cmp.Compare(a.place, b.place)) < 0
	}
	return limits{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

// add adds the limit of a new holder of the name n. The limit 0 allows any number of holders, and an
// exclusive holder is the only one.
func (l limits) add(k nameKey, n *name, p *place) {
	if p.limit > 1 {
		l.Set(holderLimit{k, p.limit, p.id})
	}
	if p.limit > 0 && (n.strictest == 0 || p.limit < n.strictest) {
		n.strictest = p.limit
	}
}

// remove undoes add.
func (l limits) remove(k nameKey, n *name, p *place) {
	l.Delete(holderLimit{k, p.limit, p.id})
	n.strictest = 0
	l.Ascend(holderLimit{nameKey: k}, func(first holderLimit) bool {
		if first.nameKey == k {
			n.strictest = first.limit
		}
		return false
	})
}
