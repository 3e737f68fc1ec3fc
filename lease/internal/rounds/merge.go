package rounds

import (
	"slices"
	"time"
)

// MaxMerged is the number of rounds that a lock's history can hold after a restore: its own most recent rounds,
// and all those of the backup.
const MaxMerged = 2 * MaxRetained

// Merge returns a history with all rounds of the backup and at least the last MaxRetained of the
// current history. A round that is done in either history is done in the result. The backup must not be empty.
func Merge(current, backup History) History {
	older, newer := backup, current
	if backup.supersedes(&current) {
		older, newer = current, backup
	}
	var all []Outcome
	for _, r := range slices.Concat(older.outcomes(), newer.outcomes()) {
		if i := indexOfRound(all, r.NameHash); i >= 0 {
			if all[i].State == Done {
				r.State = Done
			}
			all = slices.Delete(all, i, i+1)
		}
		all = append(all, r)
	}
	for restored := backup.outcomes(); len(all) > MaxMerged; {
		oldest := slices.IndexFunc(all, func(r Outcome) bool { return indexOfRound(restored, r.NameHash) < 0 })
		all = slices.Delete(all, oldest, oldest+1)
	}
	merged := newer
	merged.Earlier = all[:len(all)-1]
	if last := &merged.Latest; all[len(all)-1].State == Done {
		last.State = Done
		last.ExitCode = 0
		last.LastSuccessAt = last.EndedAt
		last.FailingSince = 0
	} else {
		last.inheritJobTimes(&older.Latest)
	}
	return merged
}

// inheritJobTimes uses an older round to fill in the times of the job's last success and first failure. A
// backup stores times in milliseconds, so a smaller difference means that both rounds describe the same attempt.
func (r *Round) inheritJobTimes(older *Round) {
	precision := time.Millisecond.Microseconds()
	if older.LastSuccessAt-r.LastSuccessAt >= precision {
		r.LastSuccessAt = older.LastSuccessAt
	}
	if older.FailingSince > r.LastSuccessAt && r.FailingSince-older.FailingSince >= precision {
		r.FailingSince = older.FailingSince
	}
}

// supersedes reports whether the latest round of h is more recent than that of other. It compares wall clocks only if
// the histories do not show the order themselves. A wrong result affects which round is shown as the latest, but not
// which rounds are done.
func (h History) supersedes(other *History) bool {
	own, theirs := &h.Latest, &other.Latest
	switch {
	case theirs.Name == "":
		return true
	case own.Name == theirs.Name:
		return theirs.State != Done && (own.State == Done || own.Attempt > theirs.Attempt)
	case indexOfRound(other.outcomes(), HashName(own.Name)) >= 0:
		return false
	case indexOfRound(h.outcomes(), HashName(theirs.Name)) >= 0:
		return true
	}
	return own.StartedAt > theirs.StartedAt
}

// outcomes returns the outcomes of all retained rounds, oldest first. The last one is that of the latest round.
func (h History) outcomes() []Outcome {
	if h.Latest.Name == "" {
		return nil
	}
	return append(slices.Clone(h.Earlier), h.Latest.outcome())
}
