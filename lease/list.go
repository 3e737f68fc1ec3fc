package lease

import "strings"

// queryList lists resources in name order. It includes retained idle resources unless q.InUse is set. With q.Rounds
// it lists the locks that have rounds, even if their resources have been evicted.
func (s *reader) queryList(q Query, result *QueryResult) {
	if !q.Space.valid() || q.Limit < 1 || q.Limit > MaxListLimit {
		result.Code = InvalidRequest
		return
	}
	if q.Values {
		result.ValuesIndex = max(1, s.valuesIndex)
	}
	size := 0
	add := func(key string, res resource) bool {
		switch {
		case q.After != "" && key <= q.After:
			return true
		case !strings.HasPrefix(key, q.Prefix):
			return key < q.Prefix
		case q.InUse && !res.inUse():
			return true
		case len(result.Infos) == q.Limit || size > MaxPageBytes:
			result.Next = result.Infos[len(result.Infos)-1].Name
			return false
		}
		info := s.resourceInfo(resourceKey{q.Space, key}, &res, MaxListedHolders, q.Values)
		size += info.Size()
		result.Infos = append(result.Infos, info)
		return true
	}
	addLock := func(lock, _ string) bool { return add(lock, s.resource(resourceKey{Locks, lock})) }
	switch from := max(q.Prefix, q.After); {
	case q.Rounds:
		s.rounds.rows.Ascend(from, addLock)
	case q.Values && q.Tagged:
		s.ascendValuesAndTagged(from, addLock)
	case q.Values:
		s.values.rows.Ascend(from, addLock)
	default:
		s.resourcesIn(q.Space).Ascend(from, add)
	}
}

// ascendValuesAndTagged merges the locks that have a value with those that have a tagged holder. It calls
// yield once for each name, in order and starting at from, until yield returns false.
func (s *reader) ascendValuesAndTagged(from string, yield func(lock, _ string) bool) {
	for {
		next := ""
		s.values.rows.Ascend(from, func(lock, _ string) bool { next = lock; return false })
		s.tagged.Ascend(claimRef{resourceKey: resourceKey{Locks, from}}, func(p claimRef) bool {
			if next == "" || p.name < next {
				next = p.name
			}
			return false
		})
		if next == "" || !yield(next, "") {
			return
		}
		from = next + "\x00"
	}
}
