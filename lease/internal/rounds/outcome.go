package rounds

import (
	"slices"

	"github.com/sidelock/sidelock/lease/internal/wire"
)

// The layout of an [Outcome] in a uint64, from the most significant bit: the hash of the name, the hash of the job
// and the state.
const (
	stateBits    = 2
	maxJobHash   = 1<<14 - 1
	nameHashMask = ^uint64(maxJobHash<<stateBits | 3)
)

// Outcome is the outcome of a past round. Its name and job are retained only as hashes.
type Outcome struct {
	NameHash uint64 // the low 16 bits are 0
	State    State
	JobHash  uint32 // less than 1<<14; 0 if the round has no job
}

// HashName returns the [Outcome.NameHash] of a round.
func HashName(name string) uint64 {
	return wire.ShortHash(name) & nameHashMask
}

// HashJob returns the [Outcome.JobHash] of a job.
func HashJob(job string) uint32 {
	if job == "" {
		return 0
	}
	return uint32(1 + wire.ShortHash(job)%maxJobHash)
}

func (r *Round) outcome() Outcome {
	return Outcome{NameHash: HashName(r.Name), State: r.State, JobHash: HashJob(r.Job)}
}

// Pack returns the stored form of a valid outcome.
func (o Outcome) Pack() uint64 {
	return o.NameHash | uint64(o.JobHash)<<stateBits | uint64(o.State)
}

// UnpackOutcome is the inverse of [Outcome.Pack].
func UnpackOutcome(packed uint64) Outcome {
	return Outcome{
		NameHash: packed & nameHashMask,
		State:    State(packed & 3),
		JobHash:  uint32(packed >> stateBits & maxJobHash),
	}
}

// IsValid reports whether the state is final and the hashes are in range.
func (o Outcome) IsValid() bool {
	return o.State.IsFinal() && o.NameHash&^nameHashMask == 0 && o.JobHash <= maxJobHash
}

func indexOfRound(list []Outcome, nameHash uint64) int {
	return slices.IndexFunc(list, func(r Outcome) bool { return r.NameHash == nameHash })
}
