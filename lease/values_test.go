package lease

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func store(name, data string, options ...option) Command {
	return with(Command{Op: OpStore, Name: name, Write: &Write{Data: data}}, options)
}

func erase(name string, options ...option) Command {
	return with(Command{Op: OpStore, Name: name}, options)
}

func version(v Version) option { return func(c *Command) { c.IfVersion = &v } }

func writes(data string, ends bool) option {
	return func(c *Command) { c.Write = &Write{Data: data, Ends: ends} }
}

func byKey(key string) option { return func(c *Command) { c.Account, c.Quota = key, 100 } }

// wantValue checks the value of a lock. Without data there must be none.
func (r *rig) wantValue(name string, data ...string) *StoredValue {
	r.t.Helper()
	r.restore()
	v := r.s.Answer(Query{Kind: QueryName, Space: Locks, Name: name, Values: true}).Info.Stored
	if (v != nil) != (len(data) == 1) || v != nil && (v.Data != data[0] || v.Size != len(data[0])) {
		r.t.Fatalf("%s has the value %+v, want %q", name, v, data)
	}
	return v
}

func TestStore_FormerHolder_IsRefused(t *testing.T) {
	r := newRig(t)
	first := r.held(r.do(acquire("import", "a"))).Token
	r.want(r.do(store("import", "row 4", token(first))), OK)
	r.pass(16 * time.Second) // a is paused, and its lease ends
	r.want(r.do(store("import", "row 5", token(first))), StaleToken)
	second := r.held(r.do(acquire("import", "b"))).Token
	r.wantValue("import", "row 4")
	r.want(r.do(store("import", "row 5", token(first))), StaleToken)
	r.want(r.do(erase("import", token(first))), StaleToken)
	r.want(r.do(store("import", "row 6", token(second))), OK)
	r.do(release("import", "b"))
	r.want(r.do(store("import", "row 7", token(second))), StaleToken)
	r.wantValue("import", "row 6")
}

// The holder whose lease expires in the log entry of its write is refused too.
func TestStore_LeaseExpiresInSameEntry_IsRefused(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("import", "a"))).Token
	r.later(15 * time.Second)
	r.want(r.do(store("import", "row 5", token(grant))), StaleToken)
}

func TestStore_ForcedOutHolder_IsRefused(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("import", "a"))).Token
	r.do(force("import", grant))
	r.want(r.do(store("import", "row 5", token(grant))), StaleToken)
}

func TestStore_Leader_Writes(t *testing.T) {
	r := newRig(t)
	term := r.held(r.do(campaign("import", "a"))).Token
	r.want(r.do(store("import", "1", token(term))), OK)
	r.wantValue("import", "1")
}

func TestStore_Version_DecidesBetweenWriters(t *testing.T) {
	r := newRig(t)
	r.want(r.do(store("a", "1", version(7))), ValueChanged)
	first := r.want(r.do(store("a", "1", version(0))), OK).Version
	if got := r.want(r.do(store("a", "2", version(0))), ValueChanged); got.Version != first {
		t.Errorf("the present version is %d, not %d", got.Version, first)
	}
	both := r.together(store("a", "2", version(first)), store("a", "3", version(first)))
	r.want(both[0], OK)
	r.want(both[1], ValueChanged)
	r.wantValue("a", "2")
	r.want(r.do(erase("a", version(first))), ValueChanged)
	r.want(r.do(erase("a", version(both[0].Version))), OK)
	r.want(r.do(erase("a")), OK) // again
	if again := r.want(r.do(store("a", "1")), OK).Version; again <= both[0].Version {
		t.Errorf("version %d comes back after a deletion", again)
	}
}

// A value that comes with an acquire ends with the grant, or stays, whatever ends the grant.
func TestAcquire_WithValue_LastsAsLongAsAsked(t *testing.T) {
	for name, end := range map[string]func(*rig, Token){
		"released": func(r *rig, _ Token) { r.do(release("leader", "a")) },
		"expired":  func(r *rig, _ Token) { r.pass(15 * time.Second) },
		"revoked":  func(r *rig, _ Token) { r.do(onLease(OpRevokeLease, "a")) },
		"forced":   func(r *rig, t Token) { r.do(force("leader", t)); r.pass(15 * time.Second) },
		"at once":  func(r *rig, t Token) { r.do(force("leader", t, immediate)) },
	} {
		for _, ends := range []bool{false, true} {
			r := newRig(t)
			grant := r.held(r.do(acquire("leader", "a", writes("pg1", ends)))).Token
			r.want(r.do(acquire("leader", "b", writes("pg2", ends))), LockHeld)
			r.held(r.do(acquire("leader", "a", writes("pg1 again", ends))))
			r.want(r.do(store("leader", "by another")), OK)
			r.wantValue("leader", "by another")
			end(r, grant)
			t.Log(name, ends)
			if ends {
				r.wantValue("leader")
			} else {
				r.wantValue("leader", "by another")
			}
			r.held(r.do(acquire("leader", "b")))
		}
	}
}

// The place of a forced grant stays taken for a while. A value that others write meanwhile does not end with it.
func TestStore_AfterForcedEnd_ValueStays(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("leader", "a", writes("pg1", true)))).Token
	r.do(force("leader", grant))
	r.want(r.do(store("leader", "by another")), OK)
	r.pass(15 * time.Second)
	r.held(r.do(acquire("leader", "b")))
	r.wantValue("leader", "by another")
}

func TestStore_NoRoom_LocksAreGranted(t *testing.T) {
	r := newRig(t, func(s *Settings) { s.MaxBytes = 4 * 100_000 })
	data := strings.Repeat("x", 30_000)
	for _, name := range []string{"a", "b", "c"} {
		r.want(r.do(store(name, data)), OK)
	}
	if got := r.want(r.do(store("d", data)), ValuesFull); got.Max != 100_000 {
		t.Errorf("%+v", got)
	}
	r.want(r.do(acquire("d", "x", writes(data, true))), ValuesFull)
	r.held(r.do(acquire("d", "x")))
	r.held(r.do(acquire("vault", "v", writes("the address of a server", true))))
	r.wantValue("vault", "the address of a server")
	r.do(release("vault", "v"))
	r.want(r.do(store("a", data)), OK)
	r.want(r.do(erase("a")), OK)
	r.want(r.do(store("d", data)), OK)
	r.want(r.do(store("d", strings.Repeat("x", MaxDataBytes+1))), InvalidValue)
}

func TestStore_KeyWithQuota_LeavesRoomForOthers(t *testing.T) {
	r := newRig(t, func(s *Settings) { s.MaxBytes = 4 * 100_000 })
	data := strings.Repeat("x", 24_000)
	r.want(r.do(store("a", data, byKey("web"))), OK)
	r.want(r.do(store("b", data, byKey("web"))), OK)
	if got := r.want(r.do(store("c", data, byKey("web"))), ValuesFull); got.Detail != DetailValuesOfKey {
		t.Errorf("%+v", got)
	}
	r.want(r.do(store("b", data, byKey("web"))), OK)
	r.want(r.do(store("c", data, byKey("jobs"))), OK)
	r.want(r.do(store("b", data)), OK) // now nobody's
	r.want(r.do(erase("a")), OK)
	r.want(r.do(store("a", "x", byKey("web"))), OK)
	r.restore()
}

// A job that saves its progress often leaves the history of its lock readable.
func TestHistory_ManyWrites_KeepsGrants(t *testing.T) {
	r := newRig(t)
	for _, l := range []string{"a", "b", "c"} {
		grant := r.held(r.do(acquire("import", l, owner("o")))).Token
		for range 2 * HistoryLength {
			r.do(store("import", "row", token(grant)))
		}
		r.do(release("import", l))
	}
	answer, kinds := r.s.Answer(Query{Kind: QueryHistory, Space: Locks, Name: "import"}), map[EventKind]int{}
	for _, e := range answer.History {
		kinds[e.Kind]++
		if e.Kind == EventValueStored && (e.Version == 0 || e.Size != 3 || e.Owner != "o") {
			t.Errorf("%+v", e)
		}
	}
	if kinds[EventGranted] != 3 || kinds[EventReleased] != 3 || kinds[EventValueStored] < 3 || len(answer.Notable) > 0 {
		t.Errorf("%v, notable %v", kinds, answer.Notable)
	}
}

// A list of values changes when a value does, and when a lock that has one changes hands.
func TestQueryNames_Values_TellsLastChange(t *testing.T) {
	r := newRig(t)
	list := func() (Answer, uint64) {
		a := r.s.Answer(Query{Kind: QueryNames, Space: Locks, Prefix: "sem:", Limit: 9, Values: true})
		last, waits := a.LastChange()
		if !waits || last != r.s.IndexOf(Locks, "") {
			t.Errorf("last change %d, %v, index %d", last, waits, r.s.IndexOf(Locks, ""))
		}
		return a, last
	}
	_, before := list()
	for _, change := range []Command{store("sem:a", "1"), acquire("sem:a", "x")} {
		r.do(change)
		a, now := list()
		if now <= before || len(a.Infos) != 1 || a.Infos[0].Stored.Data != "1" {
			t.Errorf("operation %d: last change %d after %d, %+v", change.Op, now, before, a.Infos)
		}
		before = now
	}
	r.do(acquire("free", "y"))
	if _, now := list(); now != before {
		t.Errorf("a lock without a value changes the list")
	}
	r.do(release("sem:a", "x"))
	r.do(erase("sem:a"))
	if a, now := list(); now <= before || len(a.Infos) != 0 {
		t.Errorf("last change %d after %d, %+v", now, before, a.Infos)
	}
}

// A value that ends with its grant has room with the locks, whoever writes it.
func TestStore_EndsWithGrant_NeedsRoomOfLocks(t *testing.T) {
	r := newRig(t, func(s *Settings) { s.MaxBytes = 4 * 4_000 })
	data := strings.Repeat("x", 500)
	r.held(r.do(acquire("leader", "a", writes("pg1", true))))
	r.want(r.do(store("full", strings.Repeat("x", 3_700))), OK)
	r.want(r.do(store("config", data)), ValuesFull)
	r.want(r.do(store("leader", data)), OK)

	for i := 0; r.do(acquire(fmt.Sprint("lock", i), fmt.Sprint("l", i))).Code == OK; i++ {
	}
	r.held(r.do(acquire("leader", "a", writes(data, true)))) // takes no more room
	r.want(r.do(store("leader", strings.Repeat("x", MaxValueBytes))), TooManyLeases)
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
			r := newRig(t, func(s *Settings) { s.MaxFree = 1 })
			held := token(r.held(r.do(c.grant)).Token)
			first := store("job", "row 500", held, version(0))
			if c.wrote {
				r.want(r.do(first), OK)
			}
			deletion := erase("job", held)
			if c.byOther {
				deletion = erase("job")
			}
			deleted := r.want(r.do(deletion), OK).Version
			r.useNames(2)
			r.restore()
			if got := r.want(r.do(first), ValueChanged); got.Version != deleted || got.Detail != DetailValueDeleted {
				t.Errorf("got %+v, want the version of the deletion, %d", got, deleted)
			}
			r.wantValue("job")
			r.want(r.do(store("job", "row 1", held, version(deleted))), OK)
		})
	}
}

func TestStore_DeletedUnderEarlierGrant_HasVersionZero(t *testing.T) {
	r := newRig(t)
	r.do(erase("job", token(r.held(r.do(acquire("job", "a"))).Token)))
	r.want(r.do(store("job", "without a token", version(0))), OK)
	r.do(erase("job"))
	r.do(release("job", "a"))
	r.want(r.do(store("job", "1", token(r.held(r.do(acquire("job", "b"))).Token), version(0))), OK)
}

// useNames acquires and releases n other locks, which evicts older free names.
func (r *rig) useNames(n int) {
	for range n {
		name := fmt.Sprint("other-", r.index)
		r.do(acquire(name, name))
		r.do(release(name, name))
	}
}

// A blocking query compares indexes, so it would miss a change if the index went back.
func TestIndexOf_LockWithValue_NeverGoesBack(t *testing.T) {
	r := newRig(t, func(s *Settings) { s.MaxFree = 1 })
	last := uint64(0)
	for _, c := range []Command{store("job", "1"), acquire("job", "a"), release("job", "a"), erase("job")} {
		r.useNames(2)
		if got := r.s.IndexOf(Locks, "job"); got != last {
			t.Errorf("index %d after other names were used, want %d", got, last)
		}
		last = r.do(c).Index
		if got := r.s.IndexOf(Locks, "job"); got != last {
			t.Errorf("index %d after operation %d, want %d", got, c.Op, last)
		}
	}
}

func TestStore_AfterLeaderWithWrongClock_HasCorrectTime(t *testing.T) {
	r := newRig(t)
	correct := r.wall
	r.wall += (365 * 24 * time.Hour).Microseconds()
	r.apply()
	r.wall = correct
	r.do(store("job", "1"))
	if got := r.wantValue("job", "1").Wall; got != correct {
		t.Errorf("written at %v, want %v", time.UnixMicro(got), time.UnixMicro(correct))
	}
}

func TestQueryNames_Tagged_PagesThroughValuesAndHolders(t *testing.T) {
	r := newRig(t)
	r.together(store("a", "1"), acquire("b", "1", value("tag")), store("c", "1"), acquire("c", "2", value("tag")),
		acquire("d", "3"), acquire("e", "4", value("tag")), campaign("f", "5", value("address")), store("g", "1"))
	r.do(force("e", r.held(r.do(acquire("e", "4", value("tag")))).Token))
	r.restore()
	var got []string
	for q := (Query{Kind: QueryNames, Space: Locks, Limit: 1, Values: true, Tagged: true}); ; {
		page := r.s.Answer(q)
		got = append(got, page.Infos[0].Name)
		if q.After = page.Next; q.After == "" {
			break
		}
	}
	if strings.Join(got, " ") != "a b c g" {
		t.Errorf("listed %v", got)
	}
}

// The leader of the election with the same name outlives the grant whose end deletes the value.
func TestStore_ValueEndsWithAnotherGrant_DelayedWriteIsRejected(t *testing.T) {
	r := newRig(t)
	first := store("job", "row 1", token(r.held(r.do(campaign("job", "leader"))).Token), version(0))
	r.want(r.do(first), OK)
	r.held(r.do(acquire("job", "a", writes("ephemeral", true))))
	r.do(release("job", "a"))
	r.want(r.do(first), ValueChanged)
}

func TestLockDelay_Begins_DeletesEphemeralValuesAndKeepsLocksClosed(t *testing.T) {
	r := newRig(t)
	r.want(r.do(create("s", func(c *Command) { c.LockDelay = 15 * time.Second })), InvalidTTL)
	r.want(r.do(create("s", func(c *Command) { c.LockDelay = 5 * time.Second })), OK)
	r.together(acquire("alive", "s", writes("yes", true)), acquire("config", "s", writes("kept", false)))
	r.pass(9 * time.Second)
	r.want(r.do(onLease(OpRenewLease, "s")), OK)
	r.pass(10*time.Second - 1)
	r.wantValue("alive", "yes")
	if next, _ := r.s.NextDeadline(); next != r.now+1 {
		t.Errorf("next deadline in %v", next.Sub(r.now))
	}
	r.pass(1)
	r.wantValue("alive")
	r.wantValue("config", "kept")
	r.want(r.do(onLease(OpRenewLease, "s")), LeaseEnded)
	r.want(r.do(acquire("alive", "next")), LockHeld)
	r.want(r.do(store("alive", "by another")), OK)
	r.pass(5 * time.Second)
	r.held(r.do(acquire("alive", "next")))
	r.wantValue("alive", "by another")
}
