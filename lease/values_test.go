package lease

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func store(name, data string, options ...option) Command {
	return with(Command{Op: OpStoreLockValue, Name: name, NewLockValue: &LockValueWrite{Data: data}}, options)
}

func deleteValue(name string, options ...option) Command {
	return with(Command{Op: OpStoreLockValue, Name: name}, options)
}

func version(v ValueVersion) option { return func(c *Command) { c.IfVersion = &v } }

func withWrite(data string, ends bool) option {
	return func(c *Command) { c.NewLockValue = &LockValueWrite{Data: data, Ephemeral: ends} }
}

func byKey(key string) option { return func(c *Command) { c.APIKeyName, c.APIKeyQuota = key, 100 } }

// wantValue checks the value of a lock. If data is omitted, the lock must have no value.
func (f *fixture) wantValue(name string, data ...string) *LockValue {
	f.t.Helper()
	f.restore()
	v := f.s.Query(Query{Type: QueryResource, Kind: KindLock, Name: name, WithLockValues: true}).Resource.LockValue
	if (v != nil) != (len(data) == 1) || v != nil && (v.Data != data[0] || v.Size != len(data[0])) {
		f.t.Fatalf("%s has the value %+v, want %q", name, v, data)
	}
	return v
}

func TestStore_FormerHolder_IsRejected(t *testing.T) {
	r := newFixture(t)
	first := r.wantHeld(r.do(acquire("import", "a"))).Token
	r.want(r.do(store("import", "row 4", token(first))), OK)
	r.tick(16 * time.Second) // a is paused, and its lease expires
	r.want(r.do(store("import", "row 5", token(first))), StaleToken)
	second := r.wantHeld(r.do(acquire("import", "b"))).Token
	r.wantValue("import", "row 4")
	r.want(r.do(store("import", "row 5", token(first))), StaleToken)
	r.want(r.do(deleteValue("import", token(first))), StaleToken)
	r.want(r.do(store("import", "row 6", token(second))), OK)
	r.do(release("import", "b"))
	r.want(r.do(store("import", "row 7", token(second))), StaleToken)
	r.wantValue("import", "row 6")
}

// A write is also rejected if the holder's lease expires in the same log entry.
func TestStore_LeaseExpiresInSameEntry_IsRejected(t *testing.T) {
	r := newFixture(t)
	grant := r.wantHeld(r.do(acquire("import", "a"))).Token
	r.advance(15 * time.Second)
	r.want(r.do(store("import", "row 5", token(grant))), StaleToken)
}

func TestStore_ForceReleasedHolder_IsRejected(t *testing.T) {
	r := newFixture(t)
	grant := r.wantHeld(r.do(acquire("import", "a"))).Token
	r.do(forceRelease("import", grant))
	r.want(r.do(store("import", "row 5", token(grant))), StaleToken)
}

func TestStore_ElectionLeader_CanWrite(t *testing.T) {
	r := newFixture(t)
	term := r.wantHeld(r.do(campaign("import", "a"))).Token
	r.want(r.do(store("import", "1", token(term))), OK)
	r.wantValue("import", "1")
}

func TestStore_IfVersion_ComparesAndSwaps(t *testing.T) {
	r := newFixture(t)
	r.want(r.do(store("a", "1", version(7))), VersionMismatch)
	first := r.want(r.do(store("a", "1", version(0))), OK).ValueVersion
	if got := r.want(r.do(store("a", "2", version(0))), VersionMismatch); got.ValueVersion != first {
		t.Errorf("the present version is %d, not %d", got.ValueVersion, first)
	}
	both := r.doBatch(store("a", "2", version(first)), store("a", "3", version(first)))
	r.want(both[0], OK)
	r.want(both[1], VersionMismatch)
	r.wantValue("a", "2")
	r.want(r.do(deleteValue("a", version(first))), VersionMismatch)
	r.want(r.do(deleteValue("a", version(both[0].ValueVersion))), OK)
	r.want(r.do(deleteValue("a")), OK) // retry
	if again := r.want(r.do(store("a", "1")), OK).ValueVersion; again <= both[0].ValueVersion {
		t.Errorf("version %d comes back after a deletion", again)
	}
}

// A value written by an acquire is either ephemeral or persistent, however the grant ends.
func TestAcquire_WithValue_IsEphemeralOrPersistent(t *testing.T) {
	for name, end := range map[string]func(*fixture, Token){
		"released":       func(r *fixture, _ Token) { r.do(release("leader", "a")) },
		"expired":        func(r *fixture, _ Token) { r.tick(15 * time.Second) },
		"revoked":        func(r *fixture, _ Token) { r.do(onLease(OpRevokeLease, "a")) },
		"force_released": func(r *fixture, t Token) { r.do(forceRelease("leader", t)); r.tick(15 * time.Second) },
		"immediately":    func(r *fixture, t Token) { r.do(forceRelease("leader", t, immediate)) },
	} {
		for _, ends := range []bool{false, true} {
			r := newFixture(t)
			grant := r.wantHeld(r.do(acquire("leader", "a", withWrite("pg1", ends)))).Token
			r.want(r.do(acquire("leader", "b", withWrite("pg2", ends))), LockHeld)
			r.wantHeld(r.do(acquire("leader", "a", withWrite("pg1 again", ends))))
			r.want(r.do(store("leader", "by another")), OK)
			r.wantValue("leader", "by another")
			end(r, grant)
			t.Log(name, ends)
			if ends {
				r.wantValue("leader")
			} else {
				r.wantValue("leader", "by another")
			}
			r.wantHeld(r.do(acquire("leader", "b")))
		}
	}
}

// A revoked claim remains for a while. A value that others write in the meantime is not deleted with it.
func TestStore_AfterForceRelease_ValuePersists(t *testing.T) {
	r := newFixture(t)
	grant := r.wantHeld(r.do(acquire("leader", "a", withWrite("pg1", true)))).Token
	r.do(forceRelease("leader", grant))
	r.want(r.do(store("leader", "by another")), OK)
	r.tick(15 * time.Second)
	r.wantHeld(r.do(acquire("leader", "b")))
	r.wantValue("leader", "by another")
}

func TestStore_ValuesFull_LocksAreStillGranted(t *testing.T) {
	r := newFixture(t, func(s *Settings) { s.MaxStateBytes = 4 * 100_000 })
	data := strings.Repeat("x", 30_000)
	for _, name := range []string{"a", "b", "c"} {
		r.want(r.do(store(name, data)), OK)
	}
	if got := r.want(r.do(store("d", data)), ValueQuotaExceeded); got.ExceededLimit != 100_000 {
		t.Errorf("%+v", got)
	}
	r.want(r.do(acquire("d", "x", withWrite(data, true))), ValueQuotaExceeded)
	r.wantHeld(r.do(acquire("d", "x")))
	r.wantHeld(r.do(acquire("vault", "v", withWrite("the address of a server", true))))
	r.wantValue("vault", "the address of a server")
	r.do(release("vault", "v"))
	r.want(r.do(store("a", data)), OK)
	r.want(r.do(deleteValue("a")), OK)
	r.want(r.do(store("d", data)), OK)
	r.want(r.do(store("d", strings.Repeat("x", MaxLockValueBytes+1))), InvalidValue)
}

func TestStore_KeyWithQuota_CannotExhaustStorage(t *testing.T) {
	r := newFixture(t, func(s *Settings) { s.MaxStateBytes = 4 * 100_000 })
	data := strings.Repeat("x", 24_000)
	r.want(r.do(store("a", data, byKey("web"))), OK)
	r.want(r.do(store("b", data, byKey("web"))), OK)
	if got := r.want(r.do(store("c", data, byKey("web"))), ValueQuotaExceeded); got.Detail != DetailAPIKeyValueQuota {
		t.Errorf("%+v", got)
	}
	r.want(r.do(store("b", data, byKey("web"))), OK)
	r.want(r.do(store("c", data, byKey("jobs"))), OK)
	r.want(r.do(store("b", data)), OK) // no longer charged to any key
	r.want(r.do(deleteValue("a")), OK)
	r.want(r.do(store("a", "x", byKey("web"))), OK)
	r.restore()
}

// A job that checkpoints often must not flood the history of its lock.
func TestHistory_ManyWrites_KeepsGrants(t *testing.T) {
	r := newFixture(t)
	for _, l := range []string{"a", "b", "c"} {
		grant := r.wantHeld(r.do(acquire("import", l, owner("o")))).Token
		for range 2 * HistoryLength {
			r.do(store("import", "row", token(grant)))
		}
		r.do(release("import", l))
	}
	answer, kinds := r.s.Query(Query{Type: QueryHistory, Kind: KindLock, Name: "import"}), map[EventType]int{}
	for _, e := range answer.History {
		kinds[e.Type]++
		if e.Type == EventLockValueStored && (e.LockValueVersion == 0 || e.LockValueSize != 3 || e.Owner != "o") {
			t.Errorf("%+v", e)
		}
	}
	if kinds[EventGranted] != 3 || kinds[EventReleased] != 3 || kinds[EventLockValueStored] < 3 || len(answer.AbnormalEvents) > 0 {
		t.Errorf("%v, notable %v", kinds, answer.AbnormalEvents)
	}
}

// A list of values changes when a value changes, and when a lock that has one gets a new holder.
func TestQueryList_Values_ReportsLastChange(t *testing.T) {
	r := newFixture(t)
	list := func() (QueryResult, uint64) {
		a := r.s.Query(Query{Type: QueryList, Kind: KindLock, Prefix: "sem:", PageSize: 9, WithLockValues: true})
		last, waits := a.LastChangeIndex()
		if !waits || last != r.s.LastChangeIndex(KindLock, "") {
			t.Errorf("last change %d, %v, index %d", last, waits, r.s.LastChangeIndex(KindLock, ""))
		}
		return a, last
	}
	_, before := list()
	for _, change := range []Command{store("sem:a", "1"), acquire("sem:a", "x")} {
		r.do(change)
		a, now := list()
		if now <= before || len(a.Resources) != 1 || a.Resources[0].LockValue.Data != "1" {
			t.Errorf("operation %d: last change %d after %d, %+v", change.Op, now, before, a.Resources)
		}
		before = now
	}
	r.do(acquire("free", "y"))
	if _, now := list(); now != before {
		t.Errorf("a lock without a value changes the list")
	}
	r.do(release("sem:a", "x"))
	r.do(deleteValue("sem:a"))
	if a, now := list(); now <= before || len(a.Resources) != 0 {
		t.Errorf("last change %d after %d, %+v", now, before, a.Resources)
	}
}

// An ephemeral value counts toward the byte limit for locks, whoever writes it.
func TestStore_EphemeralValue_IsChargedToLocks(t *testing.T) {
	r := newFixture(t, func(s *Settings) { s.MaxStateBytes = 4 * 4_000 })
	data := strings.Repeat("x", 500)
	r.wantHeld(r.do(acquire("leader", "a", withWrite("pg1", true))))
	r.want(r.do(store("full", strings.Repeat("x", 3_700))), OK)
	r.want(r.do(store("config", data)), ValueQuotaExceeded)
	r.want(r.do(store("leader", data)), OK)

	for i := 0; r.do(acquire(fmt.Sprint("lock", i), fmt.Sprint("l", i))).Code == OK; i++ {
	}
	r.wantHeld(r.do(acquire("leader", "a", withWrite(data, true)))) // needs no additional space
	r.want(r.do(store("leader", strings.Repeat("x", MaxClaimValueBytes))), TooManyLeases)
	r.wantValue("leader", data)
}

// Each case ends with a deletion, after which a delayed copy of the holder's first write arrives.
func TestStore_DelayedFirstWrite_DoesNotResurrectValue(t *testing.T) {
	for name, c := range map[string]struct {
		grant          Command
		wrote, byOther bool
	}{
		"holder deletes":            {acquire("job", "a"), true, false},
		"another client deletes":    {acquire("job", "a"), true, true},
		"the write has not yet run": {acquire("job", "a"), false, false},
		"leader deletes":            {campaign("job", "a"), true, false},
		"holder of a shared lock":   {acquire("job", "a", shared), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, func(s *Settings) { s.MaxIdleResources = 1 })
			held := token(r.wantHeld(r.do(c.grant)).Token)
			first := store("job", "row 500", held, version(0))
			if c.wrote {
				r.want(r.do(first), OK)
			}
			deletion := deleteValue("job", held)
			if c.byOther {
				deletion = deleteValue("job")
			}
			deleted := r.want(r.do(deletion), OK).ValueVersion
			r.churnResources(2)
			r.restore()
			if got := r.want(r.do(first), VersionMismatch); got.ValueVersion != deleted || got.Detail != DetailValueDeleted {
				t.Errorf("got %+v, want the version of the deletion, %d", got, deleted)
			}
			r.wantValue("job")
			r.want(r.do(store("job", "row 1", held, version(deleted))), OK)
		})
	}
}

func TestStore_DeletedUnderEarlierGrant_HasVersionZero(t *testing.T) {
	r := newFixture(t)
	r.do(deleteValue("job", token(r.wantHeld(r.do(acquire("job", "a"))).Token)))
	r.want(r.do(store("job", "without a token", version(0))), OK)
	r.do(deleteValue("job"))
	r.do(release("job", "a"))
	r.want(r.do(store("job", "1", token(r.wantHeld(r.do(acquire("job", "b"))).Token), version(0))), OK)
}

// churnResources acquires and releases n other locks, which evicts older idle resources.
func (f *fixture) churnResources(n int) {
	for range n {
		name := fmt.Sprint("other-", f.index)
		f.do(acquire(name, name))
		f.do(release(name, name))
	}
}

// A blocking query compares indexes, so it would miss a change if the index decreased.
func TestIndexOf_LockWithValue_IsMonotonic(t *testing.T) {
	r := newFixture(t, func(s *Settings) { s.MaxIdleResources = 1 })
	last := uint64(0)
	for _, c := range []Command{store("job", "1"), acquire("job", "a"), release("job", "a"), deleteValue("job")} {
		r.churnResources(2)
		if got := r.s.LastChangeIndex(KindLock, "job"); got != last {
			t.Errorf("index %d after other names were used, want %d", got, last)
		}
		last = r.do(c).Index
		if got := r.s.LastChangeIndex(KindLock, "job"); got != last {
			t.Errorf("index %d after operation %d, want %d", got, c.Op, last)
		}
	}
}

func TestStore_AfterLeaderWithWrongClock_HasCorrectTime(t *testing.T) {
	r := newFixture(t)
	correct := r.wall
	r.wall += (365 * 24 * time.Hour).Microseconds()
	r.apply()
	r.wall = correct
	r.do(store("job", "1"))
	if got := r.wantValue("job", "1").WrittenAtMicros; got != correct {
		t.Errorf("written at %v, want %v", time.UnixMicro(got), time.UnixMicro(correct))
	}
}

func TestQueryList_Tagged_PagesThroughValuesAndHolders(t *testing.T) {
	r := newFixture(t)
	r.doBatch(store("a", "1"), acquire("b", "1", value("tag")), store("c", "1"), acquire("c", "2", value("tag")),
		acquire("d", "3"), acquire("e", "4", value("tag")), campaign("f", "5", value("address")), store("g", "1"))
	r.do(forceRelease("e", r.wantHeld(r.do(acquire("e", "4", value("tag")))).Token))
	r.restore()
	var got []string
	for q := (Query{Type: QueryList, Kind: KindLock, PageSize: 1, WithLockValues: true, WithTaggedHolders: true}); ; {
		page := r.s.Query(q)
		got = append(got, page.Resources[0].Name)
		if q.StartAfter = page.NextPageCursor; q.StartAfter == "" {
			break
		}
	}
	if strings.Join(got, " ") != "a b c g" {
		t.Errorf("listed %v", got)
	}
}

// The leader of the election with the same name outlives the grant whose end deletes the value.
func TestStore_DeletedWithOtherGrant_RejectsDelayedWrite(t *testing.T) {
	r := newFixture(t)
	first := store("job", "row 1", token(r.wantHeld(r.do(campaign("job", "leader"))).Token), version(0))
	r.want(r.do(first), OK)
	r.wantHeld(r.do(acquire("job", "a", withWrite("ephemeral", true))))
	r.do(release("job", "a"))
	r.want(r.do(first), VersionMismatch)
}

func TestLockDelay_Starts_DeletesEphemeralValuesAndBlocksLocks(t *testing.T) {
	r := newFixture(t)
	r.want(r.do(create(explicitLease, func(c *Command) { c.LockDelay = 15 * time.Second })), InvalidTTL)
	r.want(r.do(create(explicitLease, func(c *Command) { c.LockDelay = 5 * time.Second })), OK)
	r.doBatch(acquire("alive", explicitLease, withWrite("yes", true)), acquire("config", explicitLease, withWrite("kept", false)))
	r.tick(9 * time.Second)
	r.want(r.do(onLease(OpRenewLease, explicitLease)), OK)
	r.tick(10*time.Second - 1)
	r.wantValue("alive", "yes")
	if next, _ := r.s.NextDeadline(); next != r.now+1 {
		t.Errorf("next deadline in %v", next.Sub(r.now))
	}
	r.tick(1)
	r.wantValue("alive")
	r.wantValue("config", "kept")
	r.want(r.do(onLease(OpRenewLease, explicitLease)), LeaseEnded)
	r.want(r.do(acquire("alive", "next")), LockHeld)
	r.want(r.do(store("alive", "by another")), OK)
	r.tick(5 * time.Second)
	r.wantHeld(r.do(acquire("alive", "next")))
	r.wantValue("alive", "by another")
}
