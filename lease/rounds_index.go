package lease

import (
	"cmp"
	"math"
	"strings"
)

// jobIndex orders each API key's jobs by the time at which they become overdue. A job is a lock that has run a round.
// The index is derived from the tables, and no command depends on it.
type jobIndex struct {
	ordered orderedSet[jobRef]
	byLock  map[string]jobRef
}

type jobRef struct {
	apiKeyName string
	overdueAt  int64 // [Round.OverdueAt], or math.MaxInt64 for never
	lock       string
}

func newJobIndex() jobIndex {
	less := func(a, b jobRef) bool {
		return cmp.Or(
			cmp.Compare(a.apiKeyName, b.apiKeyName),
			cmp.Compare(a.overdueAt, b.overdueAt),
			cmp.Compare(a.lock, b.lock)) < 0
	}
	return jobIndex{newOrderedSet(less), map[string]jobRef{}}
}

// update indexes a lock as it is in s. It must be called when the lock's round history or holder has changed.
func (x jobIndex) update(s *stateReader, lock string) {
	if before, found := x.byLock[lock]; found {
		x.ordered.Delete(before)
		delete(x.byLock, lock)
	}
	if round := s.latestRound(resourceKey{KindLock, lock}); round != nil {
		hist, _ := s.roundHistories.Get(lock)
		ref := jobRef{hist.apiKeyName, cmp.Or(round.OverdueAt(), math.MaxInt64), strings.Clone(lock)}
		x.ordered.Set(ref)
		x.byLock[ref.lock] = ref
	}
}

func buildJobIndex(s *stateReader) jobIndex {
	x := newJobIndex()
	for lock := range s.roundHistories.rows.Scan {
		x.update(s, lock)
	}
	return x
}

// jobRange is a half-open range of positions in the index, which all belong to one API key.
type jobRange struct {
	apiKeyName string
	start, end int
}

// splitAt returns, for each API key, the jobs that are overdue at the given time and those that are not.
func (x jobIndex) splitAt(nowMicros int64) (overdue, onTime []jobRange) {
	for start := 0; start < x.ordered.Len(); {
		first, _ := x.ordered.GetAt(start)
		key := first.apiKeyName
		split := rank(x.ordered, jobRef{apiKeyName: key, overdueAt: nowMicros})
		end := rank(x.ordered, jobRef{apiKeyName: key + "\x00", overdueAt: math.MinInt64})
		overdue = append(overdue, jobRange{key, start, split})
		onTime = append(onTime, jobRange{key, split, end})
		start = end
	}
	return overdue, onTime
}

// takeFairly removes up to limit jobs from the fronts of the ranges, round-robin, and returns their locks.
func (x jobIndex) takeFairly(ranges []jobRange, limit int) (locks []string) {
	for progress := true; progress; {
		progress = false
		for i := range ranges {
			if r := &ranges[i]; r.start < r.end && len(locks) < limit {
				ref, _ := x.ordered.GetAt(r.start)
				locks = append(locks, ref.lock)
				r.start++
				progress = true
			}
		}
	}
	return locks
}

// JobSelection is the result of [State.SelectJobs].
type JobSelection struct {
	Rounds map[string]*Round // the running or latest round of each selected job, by lock name
	// OmittedOverdue counts the overdue jobs that were not selected, for each API key that has jobs. A job belongs to
	// the [Account.APIKeyName] of its first round, or to "" if it was restored from a backup.
	OmittedOverdue map[string]int
}

// SelectJobs returns up to limit jobs that are overdue at nowMicros (Unix microseconds), and up to limit others. It
// visits only the jobs that it returns.
//
// API keys share both limits by max-min fairness, so that one cannot crowd out the jobs of another. Within a key, jobs
// are taken in the order in which they become overdue, so that new failures do not displace older ones.
func (s *State) SelectJobs(nowMicros int64, limit int) JobSelection {
	out := JobSelection{map[string]*Round{}, map[string]int{}}
	overdue, onTime := s.jobs.splitAt(nowMicros)
	for _, lock := range append(s.jobs.takeFairly(overdue, limit), s.jobs.takeFairly(onTime, limit)...) {
		out.Rounds[lock] = s.latestRound(resourceKey{KindLock, lock})
	}
	for _, rest := range overdue {
		out.OmittedOverdue[rest.apiKeyName] = rest.end - rest.start
	}
	return out
}
