package lease

import (
	"cmp"
	"fmt"
)

// A lock can have a small value under its name. It stays when the lock is released, so the next holder
// can go on where the last one stopped. A write can depend on a grant: it counts only while that holds.
// The log entry of the write decides this, so a former holder never writes late.

// Write is a new value.
type Write struct {
	Data  string // any bytes
	Flags uint64 // of Consul's API, not interpreted
	Ends  bool   // OpAcquire only: the value is deleted when the grant ends, or the lease's lock delay begins
}

// stored is the value of a lock.
type stored struct {
	data        string
	flags       uint64
	version     Version // greater than that of each earlier write of any value, also after a recovery
	index       uint64  // log index of the last write, or of a later change of the lock; see dropName
	createIndex uint64  // see StoredValue.CreateIndex
	wall        int64
	ends        Token  // the grant with which the value ends; 0 if it persists
	account     string // API key with a quota that wrote it, or ""
}

// storedOverhead is the size of a value without its name and data. Replicas must agree on it.
const storedOverhead = 200

func (v *stored) bytes(name string) int { return storedOverhead + len(name) + len(v.data) }

// ofLock reports whether the value needs room as a part of its lock, because it is small and ends with the
// grant. So Consul's lock clients, which write such values, get their locks even if all other values are full.
func (v *stored) ofLock() bool { return v.ends != 0 && len(v.data) <= MaxValueBytes }

// MaxStored returns the maximum number of bytes for all values. They have their own budget: when it is
// full, locks are granted as before.
func (s *Settings) MaxStored() int { return int(s.MaxBytes / 4) }

// store writes or deletes a value if the preconditions of the command hold.
func (s *commands) store(c *Command) Result {
	before, found := s.stored.Get(c.Name)
	by := place{name: c.Name, via: s.nodeOf(c.Session)}
	if c.Token != 0 {
		if by = s.grantWith(c.Name, c.Token); by.id == 0 {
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
	next := stored{ends: before.ends}
	if rejected := s.mayStore(c, next.ends != 0); rejected.Code != OK {
		return rejected
	}
	s.write(c, &by, &next)
	return Result{Version: next.version}
}

// checkPreconditions compares IfIndex and IfVersion with the state. by is the writer's place, if the
// command has a token.
//
// A missing value has version 0, except for a holder during whose grant the value was deleted: that holder
// must name the version of the deletion. Otherwise a delayed copy of its first write would match again and
// resurrect the value (the ABA problem).
func (s *view) checkPreconditions(c *Command, current *stored, by *place) Result {
	if c.IfIndex != nil && *c.IfIndex != s.IndexOf(Locks, c.Name) {
		return Result{Code: ValueChanged, Param: "index", Version: current.version}
	}
	if c.IfVersion == nil {
		return Result{}
	}
	version, detail := current.version, Detail(0)
	if version == 0 && by.id != 0 {
		if deletion := s.name(by.key()).deletionVersion; deletion > Version(by.token) {
			version, detail = deletion, DetailValueDeleted
		}
	}
	if *c.IfVersion != version {
		return Result{Code: ValueChanged, Param: "version", Version: version, Detail: detail}
	}
	return Result{}
}

// recordDeletion gives a deletion its own version, and stores that in the lock and the election of the
// name if they have a current grant. It returns 0 if neither has: nobody can then write with an earlier token.
func (s *records) recordDeletion(name string) (version Version) {
	for _, space := range []Space{Locks, Elections} {
		k := nameKey{space, name}
		if n := s.name(k); s.hasCurrentGrant(k, &n) {
			if version == 0 {
				s.token++
				version = Version(s.token)
			}
			n.deletionVersion = version
			s.space(space).Set(name, n)
		}
	}
	return version
}

// acquireAndStore acquires a lock, and then writes its value if the command has one.
func (s *commands) acquireAndStore(c *Command) Result {
	if c.Write == nil {
		return s.acquire(c)
	}
	if refused := s.mayStore(c, c.Write.Ends); refused.Code != OK {
		return refused
	}
	result := s.acquire(c)
	if result.Code == OK {
		by, next := s.grantWith(c.Name, result.Token), stored{}
		if c.Write.Ends {
			next.ends = result.Token
		}
		s.write(c, &by, &next)
		result.Version = next.version
	}
	return result
}

// grantWith returns the place that holds a lock, or leads the election of the same name, with a token. It
// returns the zero value if that grant has ended.
func (s *view) grantWith(name string, token Token) place {
	for _, space := range []Space{Locks, Elections} {
		if p := s.holderWith(nameKey{space, name}, token); p.id != 0 && p.ended == NotEnded {
			return p
		}
	}
	return place{}
}

// mayStore refuses a write that exceeds the room for values, or for locks if it is a part of one. ends is true
// if the value ends with a grant. An API key with a quota may use as much room as is left for all others, as in
// full.
func (s *commands) mayStore(c *Command, ends bool) Result {
	next := stored{data: c.Write.Data}
	if ends {
		next.ends = s.token
	}
	before, found := s.stored.Get(c.Name)
	size, replaced := next.bytes(c.Name), 0
	if found && before.ofLock() == next.ofLock() {
		replaced = before.bytes(c.Name)
	}
	most, all, mine := s.settings.MaxStored(), s.used.stored-replaced, s.storedOf[c.Account]
	if before.account == c.Account {
		mine -= replaced
	}
	switch {
	case size <= replaced && (next.ofLock() || before.account == c.Account):
	case next.ofLock():
		if s.used.bytes+uint64(size-replaced) > s.settings.MaxBytes {
			return Result{Code: TooManyLeases, Detail: DetailBytes, Max: s.settings.MaxBytes}
		}
	case size > most-all:
		return Result{Code: ValuesFull, Max: uint64(most)}
	case c.Account != "" && mine+size > most-all:
		return Result{Code: ValuesFull, Detail: DetailValuesOfKey} // waiting does not help, unlike for leases
	}
	return Result{}
}

// write completes v from the command and stores it. by is the place of the writer.
func (s *admission) write(c *Command, by *place, v *stored) {
	if v.createIndex = s.dropValue(c.Name).createIndex; v.createIndex == 0 {
		holder, _ := s.places.Get(s.tagged.first(nameKey{Locks, c.Name}))
		v.createIndex = cmp.Or(holder.grantIndex, s.index)
	}
	s.token++
	v.data, v.flags, v.account = c.Write.Data, c.Write.Flags, c.Account
	v.version, v.index, v.wall = Version(s.token), s.index, s.wall
	s.stored.Set(c.Name, *v)
	s.used.countValue(c.Name, v, s.storedOf, +1)
	s.valueEvent(EventValueStored, by)
}

// endValue deletes the value that ends with the grant of a place.
func (s *admission) endValue(p *place) {
	if s.stored.Len() == 0 || p.space != Locks {
		return
	}
	if v, _ := s.stored.Get(p.name); v.ends == p.token && v.ends != 0 {
		s.deleteValue(p)
	}
}

// deleteValue deletes an existing value, and returns the result of recordDeletion.
func (s *admission) deleteValue(by *place) Version {
	s.valueEvent(EventValueDeleted, by) // has the version and the size of the value
	s.dropValue(by.name)
	return s.recordDeletion(by.name)
}

// valueEvent emits an event about the value of a lock. by is the place of the writer, or only has the
// name. A write is recorded in the history only if the lock was used recently. A deletion always is,
// because the value's row is gone and the index of the name must not go back.
func (s *admission) valueEvent(kind EventKind, by *place) {
	about := *by
	about.space, about.value, about.ended, about.why = Locks, "", NotEnded, ""
	e, k := s.emit(kind, &about), nameKey{Locks, by.name}
	if n, known := s.space(Locks).Get(by.name); known || kind == EventValueDeleted {
		s.appendHistory(&n, e)
		s.setName(k, n)
	}
}

// dropValue removes the value of a lock and returns it. It returns the zero value if there is none.
func (s *records) dropValue(name string) (v stored) {
	if row := s.stored.Delete(name); row != "" {
		v = s.stored.value(name, row)
		s.used.countValue(name, &v, s.storedOf, -1)
	}
	return v
}

// countValue adds a value to the totals and to those of API keys, or subtracts it if sign is -1.
func (u *usage) countValue(name string, v *stored, of accounts[string], sign int) {
	size := sign * v.bytes(name)
	if v.ofLock() {
		u.bytes += uint64(size) // a negative size wraps around, and so subtracts
		return
	}
	u.stored += size
	of.add(v.account, size)
}

// StoredValue describes the value of a lock.
type StoredValue struct {
	Data    string // only if the query asks for values
	Size    int    // bytes of Data
	Flags   uint64
	Version Version
	Wall    int64 // of the last write, in Unix microseconds
	// CreateIndex is the log index of the first write since the last deletion. If the lock had a tagged
	// holder then, it is the index of that grant.
	CreateIndex uint64
	Ends        bool // the value is deleted when the current grant ends
}

// valueOf returns the value of a lock, and the log index of its last write; nil if there is none.
func (s *view) valueOf(k nameKey, withData bool) (*StoredValue, uint64) {
	if k.space != Locks {
		return nil, 0
	}
	v, found := s.stored.Get(k.name)
	if !found {
		return nil, 0
	}
	shown := StoredValue{Size: len(v.data), Flags: v.flags, Version: v.version, Wall: v.wall,
		CreateIndex: v.createIndex, Ends: v.ends != 0}
	if withData {
		shown.Data = v.data
	}
	return &shown, v.index
}

func (c *Command) checkStore() *Fault {
	if c.Write != nil && c.Write.Ends {
		return &Fault{Code: InvalidRequest, Param: "value"}
	}
	return cmp.Or(ValidName(c.Name), c.checkWrite(), accountRule.check(c.Account, wellFormed))
}

// checkWrite checks the value of a command.
func (c *Command) checkWrite() *Fault {
	if c.Write == nil {
		return nil
	}
	if c.Op == OpAcquire && (c.Space != Locks || c.Wait || len(c.More) > 0) {
		return &Fault{Code: InvalidRequest, Param: "value"}
	}
	return ValidData(c.Write.Data)
}

// ValidData checks the size of a lock's value.
func ValidData(data string) *Fault {
	if len(data) > MaxDataBytes {
		return &Fault{InvalidValue, "value", fmt.Sprintf("the value of a lock may have %d bytes, this one has %d",
			MaxDataBytes, len(data))}
	}
	return nil
}
