package lease

import "strings"

// answerNames lists names in order. It includes remembered free names unless q.InUse is set. With
// q.Rounds it lists the locks with rounds, whether their names are remembered or not.
func (s *view) answerNames(q Query, answer *Answer) {
	if !q.Space.valid() || q.Limit < 1 || q.Limit > MaxListLimit {
		answer.Code = InvalidRequest
		return
	}
	if q.Values {
		answer.Valued = max(1, s.valued)
	}
	size := 0
	add := func(key string, n name) bool {
		switch {
		case q.After != "" && key <= q.After:
			return true
		case !strings.HasPrefix(key, q.Prefix):
			return key < q.Prefix
		case q.InUse && !n.inUse():
			return true
		case len(answer.Infos) == q.Limit || size > MaxPageBytes:
			answer.Next = answer.Infos[len(answer.Infos)-1].Name
			return false
		}
		info := s.info(nameKey{q.Space, key}, &n, MaxListedHolders, q.Values)
		size += info.Size()
		answer.Infos = append(answer.Infos, info)
		return true
	}
	known := func(lock, _ string) bool { return add(lock, s.name(nameKey{Locks, lock})) }
	switch from := max(q.Prefix, q.After); {
	case q.Rounds:
		s.rounds.rows.Ascend(from, known)
	case q.Values && q.Tagged:
		s.ascendValuesAndTagged(from, known)
	case q.Values:
		s.stored.rows.Ascend(from, known)
	default:
		s.space(q.Space).Ascend(from, add)
	}
}

// ascendValuesAndTagged merges the locks that have a value with those that have a tagged holder. It calls
// yield once for each name, in order and starting at from, until yield returns false.
func (s *view) ascendValuesAndTagged(from string, yield func(lock, _ string) bool) {
	for {
		next := ""
		s.stored.rows.Ascend(from, func(lock, _ string) bool { next = lock; return false })
		s.tagged.Ascend(namedPlace{nameKey: nameKey{Locks, from}}, func(p namedPlace) bool {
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
