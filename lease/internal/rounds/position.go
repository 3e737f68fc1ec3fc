package rounds

import (
	"slices"
	"time"
)

// Position places a round among the others of its schedule. It is 0 if the round has no schedule. Otherwise it is twice
// the time at which the round was due, in Unix microseconds, plus 1 if that time was read from the round's name.
//
// A name is the better source. The other time is computed by the sidecar, which cannot tell that a client on another host
// has a slow clock. However, a name has no time zone, so positions from different sources cannot be compared.
type Position int64

// timeNameLayouts are the formats of names that tell a time. `sidelock run --once-per` uses the first.
var timeNameLayouts = [...]string{"2006-01-02T15:04", "2006-01-02T15", time.DateOnly}

func (r *Request) position() Position {
	if r.Schedule == "" {
		return 0
	}
	for _, layout := range timeNameLayouts {
		if due, err := time.Parse(layout, r.Name); err == nil {
			return Position(due.UnixMicro())<<1 | 1
		}
	}
	return Position(r.ScheduledAtMicros) << 1
}

// positionsWithLatest returns the positions to retain when the latest round becomes an earlier one.
func (h History) positionsWithLatest() []Position {
	positions := h.Positions
	if latest := h.Latest.position(); latest != 0 {
		positions = append(slices.Clip(positions), latest)
	}
	return positions[max(0, len(positions)-(MaxRetained-1)):]
}

// MayHaveForgotten reports whether req names a round that may have run and been dropped from the history. That is the case
// if the history is full, and the round is older than all of its schedule whose positions are known.
//
// A single newer round is not enough, or a host whose clock is far ahead would stop the job on all others. It has to
// do after a restore or the step to level 2, which leave only the latest position known: a round that is skipped with an
// error does less harm than one that runs twice.
func (h History) MayHaveForgotten(req *Request) bool {
	requested := req.position()
	if requested == 0 || req.Schedule != h.Latest.Schedule || len(h.Earlier) < MaxRetained-1 ||
		indexOfRound(h.outcomes(), HashName(req.Name)) >= 0 {
		return false
	}
	known := slices.DeleteFunc(append(slices.Clone(h.Positions), h.Latest.position()), func(p Position) bool {
		return p == 0 || p&1 != requested&1
	})
	return len(known) > 0 && requested < slices.Min(known)
}
