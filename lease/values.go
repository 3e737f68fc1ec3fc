package lease

import (
	"cmp"
	"fmt"
)

// A lock can have a small value stored under its name. The value persists when the lock is released, so the next
// holder can resume from the previous holder's checkpoint. A write can be fenced by a grant, in which case it
// succeeds only while that grant is current. The check happens when the write's log entry is applied, so a delayed
// write by a former holder never takes effect.

// Write is a new value for a lock.
type Write struct {
	Data      string // arbitrary bytes
	Flags     uint64 // opaque flags for the Consul API
	Ephemeral bool   // OpAcquire only: delete the value when the grant ends or the lease's lock-delay starts
}

// lockValue is the stored value of a lock.
type lockValue struct {
	data        string
	flags       uint64
	version     Version // greater than that of any earlier write, even after a recovery
	index       uint64  // log index of the last write or later change to the lock; see evictResource
	createIndex uint64  // see StoredValue.CreateIndex
	wall        int64
	grantToken  Token  // the grant that an ephemeral value is tied to; 0 if persistent
	keyName     string // API key with a quota that wrote it, or ""
}

// valueOverhead is the accounted size of a value, excluding its name and data. Replicas must agree on it.
const valueOverhead = 200

func (v *lockValue) bytes(name string) int { return valueOverhead + len(name) + len(v.data) }

// chargedToLock reports whether the value counts toward the byte limit for locks instead of the one for values, which
// is the case if it is small and ephemeral. Consul's lock clients write such values, and this lets them acquire locks
// even when the value storage is full.
func (v *lockValue) chargedToLock() bool { return v.grantToken != 0 && len(v.data) <= MaxValueBytes }

// MaxTotalValueBytes returns the byte limit for all lock values. Values have their own budget, so locks are still
// granted when it is exhausted.
func (s *Settings) MaxTotalValueBytes() int { return int(s.MaxBytes / 4) }

// store writes or deletes a value if the preconditions of the command hold.
func (s *applier) store(c *Command) Result {
	before, found := s.values.Get(c.Name)
	by := claim{name: c.Name, via: s.nodeOf(c.Session)}
	if c.Token != 0 {
		if by = s.currentGrant(c.Name, c.Token); by.id == 0 {
			return Result{Code: StaleToken, Param: "token"}
		}
	}
	if rejected := s.checkPreconditions(c, &before, &by); rejected.Code != OK {
		return rejected
	}
	if c.Write == nil {
		switch {
		case found:
			return Result{Version: s.deleteValue(&by), Deleted: true}
		case c.Token != 0: // the holder's first write may still be in flight
			return Result{Version: s.recordDeletion(c.Name)}
		}
		return Result{}
	}
	next := lockValue{grantToken: before.grantToken}
	if rejected := s.checkValueQuota(c, next.grantToken != 0); rejected.Code != OK {
		return rejected
	}
	s.writeValue(c, &by, &next)
	return Result{Version: next.version}
}

// checkPreconditions compares IfIndex and IfVersion with the state. by is the writer's claim if the command has a
// token.
//
// A missing value has version 0, except for a holder during whose grant the value was deleted: that holder must
// specify the version of the deletion. Otherwise a delayed copy of its first write would match again and resurrect
// the value (the ABA problem).
func (s *reader) checkPreconditions(c *Command, current *lockValue, by *claim) Result {
	if c.IfIndex != nil && *c.IfIndex != s.IndexOf(Locks, c.Name) {
		return Result{Code: VersionMismatch, Param: "index", Version: current.version}
	}
	if c.IfVersion == nil {
		return Result{}
	}
	version, detail := current.version, Detail(0)
	if version == 0 && by.id != 0 {
		if deletion := s.resource(by.key()).deletionVersion; deletion > Version(by.token) {
			version, detail = deletion, DetailValueDeleted
		}
	}
	if *c.IfVersion != version {
		return Result{Code: VersionMismatch, Param: "version", Version: version, Detail: detail}
	}
	return Result{}
}

// recordDeletion assigns a version to a deletion and stores it in the lock and the election of that name, if they
// have a current grant. It returns 0 if neither has one, because no write with an earlier token can succeed then.
func (s *writer) recordDeletion(name string) (version Version) {
	for _, space := range []Space{Locks, Elections} {
		k := resourceKey{space, name}
		if res := s.resource(k); s.hasCurrentGrant(k, &res) {
			if version == 0 {
				s.token++
				version = Version(s.token)
			}
			res.deletionVersion = version
			s.resourcesIn(space).Set(name, res)
		}
	}
	return version
}

// acquireAndStore acquires a lock, and then writes its value if the command has one.
func (s *applier) acquireAndStore(c *Command) Result {
	if c.Write == nil {
		return s.acquire(c)
	}
	if rejected := s.checkValueQuota(c, c.Write.Ephemeral); rejected.Code != OK {
		return rejected
	}
	result := s.acquire(c)
	if result.Code == OK {
		by, next := s.currentGrant(c.Name, result.Token), lockValue{}
		if c.Write.Ephemeral {
			next.grantToken = result.Token
		}
		s.writeValue(c, &by, &next)
		result.Version = next.version
	}
	return result
}

// currentGrant returns the claim that holds the named lock, or leads the election of the same name, with the given
// token. It returns the zero value if that grant is no longer held.
func (s *reader) currentGrant(name string, token Token) claim {
	for _, space := range []Space{Locks, Elections} {
		if cl := s.holderByToken(resourceKey{space, name}, token); cl.id != 0 && cl.endReason == NotEnded {
			return cl
		}
	}
	return claim{}
}

// checkValueQuota rejects a write that would exceed the byte limit for values, or the one for locks if the value is
// charged to its lock. As in checkQuota, an API key with a quota may use no more bytes than remain free.
func (s *applier) checkValueQuota(c *Command, ephemeral bool) Result {
	next := lockValue{data: c.Write.Data}
	if ephemeral {
		next.grantToken = s.token
	}
	before, found := s.values.Get(c.Name)
	size, replaced := next.bytes(c.Name), 0
	if found && before.chargedToLock() == next.chargedToLock() {
		replaced = before.bytes(c.Name)
	}
	limit, used, usedByKey := s.settings.MaxTotalValueBytes(), s.used.valueBytes-replaced, s.valueBytesByKey[c.KeyName]
	if before.keyName == c.KeyName {
		usedByKey -= replaced
	}
	switch {
	case size <= replaced && (next.chargedToLock() || before.keyName == c.KeyName):
	case next.chargedToLock():
		if s.used.bytes+uint64(size-replaced) > s.settings.MaxBytes {
			return Result{Code: TooManyLeases, Detail: DetailMaxBytes, Max: s.settings.MaxBytes}
		}
	case size > limit-used:
		return Result{Code: ValueQuotaExceeded, Max: uint64(limit)}
	case c.KeyName != "" && usedByKey+size > limit-used:
		return Result{Code: ValueQuotaExceeded, Detail: DetailKeyValueBytes} // unlike with leases, waiting does not help
	}
	return Result{}
}

// writeValue fills in v from the command and stores it. by is the writer's claim.
func (s *admission) writeValue(c *Command, by *claim, v *lockValue) {
	if v.createIndex = s.removeValue(c.Name).createIndex; v.createIndex == 0 {
		holder, _ := s.claims.Get(s.tagged.first(resourceKey{Locks, c.Name}))
		v.createIndex = cmp.Or(holder.grantIndex, s.index)
	}
	s.token++
	v.data, v.flags, v.keyName = c.Write.Data, c.Write.Flags, c.KeyName
	v.version, v.index, v.wall = Version(s.token), s.index, s.wall
	s.values.Set(c.Name, *v)
	s.used.countValue(c.Name, v, s.valueBytesByKey, +1)
	s.emitValueEvent(EventValueStored, by)
}

// deleteEphemeralValue deletes the lock's value if it is tied to the grant of cl.
func (s *admission) deleteEphemeralValue(cl *claim) {
	if s.values.Len() == 0 || cl.space != Locks {
		return
	}
	if v, _ := s.values.Get(cl.name); v.grantToken == cl.token && v.grantToken != 0 {
		s.deleteValue(cl)
	}
}

// deleteValue deletes an existing value, and returns the result of recordDeletion.
func (s *admission) deleteValue(by *claim) Version {
	s.emitValueEvent(EventValueDeleted, by) // first, so that the event has the value's version and size
	s.removeValue(by.name)
	return s.recordDeletion(by.name)
}

// emitValueEvent emits an event about a lock's value. by is the writer's claim, or a placeholder that only identifies
// the lock. A write is recorded in the history only if the lock is in use or still retained. A deletion is always
// recorded, because the value's row disappears and the resource's index must not decrease.
func (s *admission) emitValueEvent(kind EventKind, by *claim) {
	subject := *by
	subject.space, subject.value, subject.endReason, subject.message = Locks, "", NotEnded, ""
	e, k := s.emit(kind, &subject), resourceKey{Locks, by.name}
	if res, known := s.resourcesIn(Locks).Get(by.name); known || kind == EventValueDeleted {
		s.appendHistory(&res, e)
		s.storeResource(k, res)
	}
}

// removeValue removes the value of a lock and returns it. It returns the zero value if there is none.
func (s *writer) removeValue(name string) (v lockValue) {
	if row := s.values.Delete(name); row != "" {
		v = s.values.decodeRow(name, row)
		s.used.countValue(name, &v, s.valueBytesByKey, -1)
	}
	return v
}

// countValue adds a value to the totals and to its API key's usage, or subtracts it if sign is -1.
func (u *usage) countValue(name string, v *lockValue, byKey keyUsage[string], sign int) {
	size := sign * v.bytes(name)
	if v.chargedToLock() {
		u.bytes += uint64(size) // a negative size wraps around, which subtracts
		return
	}
	u.valueBytes += size
	byKey.add(v.keyName, size)
}

// StoredValue describes the value of a lock.
type StoredValue struct {
	Data    string // set only if Query.Values is true
	Size    int    // length of the data in bytes
	Flags   uint64
	Version Version
	Wall    int64 // time of the last write, in Unix microseconds
	// CreateIndex is the log index of the first write since the last deletion. If the lock had a tagged
	// holder then, it is the index of that grant.
	CreateIndex uint64
	Ephemeral   bool // the value is deleted when the current grant ends
}

// valueOf returns a lock's value and the log index of its last write, or nil if it has no value.
func (s *reader) valueOf(k resourceKey, withData bool) (*StoredValue, uint64) {
	if k.space != Locks {
		return nil, 0
	}
	v, found := s.values.Get(k.name)
	if !found {
		return nil, 0
	}
	out := StoredValue{Size: len(v.data), Flags: v.flags, Version: v.version, Wall: v.wall,
		CreateIndex: v.createIndex, Ephemeral: v.grantToken != 0}
	if withData {
		out.Data = v.data
	}
	return &out, v.index
}

func (c *Command) checkStore() *ValidationError {
	if c.Write != nil && c.Write.Ephemeral {
		return &ValidationError{Code: InvalidRequest, Param: "value"}
	}
	return cmp.Or(ValidateName(c.Name), c.checkWrite(), keyNameRule.check(c.KeyName, wellFormed))
}

// checkWrite checks the value of a command.
func (c *Command) checkWrite() *ValidationError {
	if c.Write == nil {
		return nil
	}
	if c.Op == OpAcquire && (c.Space != Locks || c.Wait || len(c.ExtraNames) > 0) {
		return &ValidationError{Code: InvalidRequest, Param: "value"}
	}
	return ValidateLockValue(c.Write.Data)
}

// ValidateLockValue checks the size of a lock's value.
func ValidateLockValue(data string) *ValidationError {
	if len(data) > MaxLockValueBytes {
		return &ValidationError{InvalidValue, "value", fmt.Sprintf("lock value must be at most %d bytes, got %d",
			MaxLockValueBytes, len(data))}
	}
	return nil
}
