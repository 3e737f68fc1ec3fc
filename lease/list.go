package lease

import "strings"

// Limits on one page of a list of resources.
const (
	DefaultListLimit = 100     // resources per page, unless the client asks for another number
	MaxListLimit     = 1000    // resources per page
	MaxPageBytes     = 1 << 20 // approximate size of a page
	MaxListedHolders = 16      // holders per resource; also applies to the holders in a rejection
)

// queryList lists resources in name order. It includes idle resources that are retained for their history, unless
// q.OnlyInUse is set. With q.OnlyWithRounds it lists the locks that have a round history, even those that have been
// evicted from the resource table.
func (s *stateReader) queryList(q Query, result *QueryResult) {
	if !q.Kind.isValid() || q.PageSize < 1 || q.PageSize > MaxListLimit {
		result.Code = InvalidRequest
		return
	}
	if q.WithLockValues {
		result.LockValuesChangeIndex = max(1, s.lockValuesChangeIndex)
	}
	size := 0
	add := func(key string, res resource) bool {
		switch {
		case q.StartAfter != "" && key <= q.StartAfter:
			return true
		case !strings.HasPrefix(key, q.Prefix):
			return key < q.Prefix
		case q.OnlyInUse && !res.inUse():
			return true
		case len(result.Resources) == q.PageSize || size > MaxPageBytes || q.MaxBytes > 0 && size > q.MaxBytes:
			result.NextPageCursor = result.Resources[len(result.Resources)-1].Name
			return false
		}
		info := ResourceInfo{Kind: q.Kind, Name: key}
		if !q.ForBackup {
			info = s.resourceInfo(resourceKey{q.Kind, key}, &res, MaxListedHolders, q.WithLockValues)
		} else if info.Backup = s.backupRecordOf(key); info.Backup == nil {
			return true
		}
		size += info.Size()
		result.Resources = append(result.Resources, info)
		return true
	}
	addLock := func(lock, _ string) bool { return add(lock, s.resource(resourceKey{KindLock, lock})) }
	switch from := max(q.Prefix, q.StartAfter); {
	case q.ForBackup:
		result.LastToken = s.lastToken
		s.ascendLocksWithValueOrRounds(from, addLock)
	case q.OnlyWithRounds:
		s.roundHistories.rows.Ascend(from, addLock)
	case q.WithLockValues && q.WithTaggedHolders:
		s.ascendLocksWithValueOrTag(from, addLock)
	case q.WithLockValues:
		s.lockValues.rows.Ascend(from, addLock)
	default:
		s.resourcesOfKind(q.Kind).Ascend(from, add)
	}
}

// ascendLocksWithValueOrTag iterates over the locks that have a value, a tagged holder or both. It visits their names
// in ascending order, starting at the given name, until yield returns false.
func (s *stateReader) ascendLocksWithValueOrTag(from string, yield func(lock, _ string) bool) {
	for {
		next := ""
		s.lockValues.rows.Ascend(from, func(lock, _ string) bool { next = lock; return false })
		s.taggedHolders.Ascend(claimRef{resourceKey: resourceKey{KindLock, from}}, func(p claimRef) bool {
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
