package lease

import (
	"bytes"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
	"pgregory.net/rapid"
)

// everydayChecks is how many sequences each half of the test plays without flags. For a long run:
//
//	go test ./lease -run TestStateMachineIsLikeItsNaiveTwin -rapid.checks=1000000
var everydayChecks = testenv.Cases(1_000, 3_000)

// TestStateMachineIsLikeItsNaiveTwin plays random histories to a State and to its twin and compares
// every answer and, after every entry, the whole of what they hold. With the same history it shows
// that neither the batching of commands nor their doubling nor a restart from a snapshot at any
// point makes a difference (properties P1, P2, P5 to P9, P13, P18).
func TestStateMachineIsLikeItsNaiveTwin(t *testing.T) {
	asked := false
	flag.Visit(func(f *flag.Flag) { asked = asked || f.Name == "rapid.checks" })
	if checks := flag.Lookup("rapid.checks"); !asked {
		before := checks.Value.String()
		if err := checks.Value.Set(fmt.Sprint(everydayChecks)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = checks.Value.Set(before) })
	}
	// The states are small, and collecting garbage took half of the time.
	gc := debug.SetGCPercent(400)
	t.Cleanup(func() { debug.SetGCPercent(gc) })
	for half := range 2 {
		t.Run(fmt.Sprint(half), func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(t *rapid.T) {
				g := newGame(t)
				for range 1 + draw(t, "steps", 24) {
					g.step()
				}
				g.finish()
			})
		})
	}
}

// game plays one history.
type game struct {
	t     *rapid.T
	s     *State // takes each entry as it is
	other *State // takes the same commands one by one, each of them twice, and is restarted now and then
	twin  *twin
	index uint64
	now   Time
	seq   uint64
	last  Token     // of the last grant seen
	owner ID        // its lease; locks that it took together have one token
	made  []Command // every command so far, those too that are still under way
	past  []Entry
	style style

	snap  Snapshot // taken at some point
	taken []byte   // what it wrote then
}

// style has what the commands of one history are made of. Most histories use only a part of it, so the
// same few leases and names meet again and again.
type style struct {
	ops    []Op
	leases []ID
	names  []nameKey
	groups [][]string // of names that one request takes at once
	ttls   []time.Duration
	pauses []time.Duration
	rounds []string
}

func newStyle(t *rapid.T) style {
	if draw(t, "long", 3) == 0 { // names stay taken for longer than the end of their lease is remembered
		return style{[]Op{OpAcquire, OpForceRelease, OpForceRelease, OpRelease, OpDisconnect, some(t, "op", allOps)[0]}, allIDs[2:5],
			allNames[:2], together, []time.Duration{MaxTTL}, []time.Duration{RememberEnded + time.Minute}, allRounds[:2]}
	}
	return style{append(some(t, "ops", allOps), OpAcquire, OpAcquire), some(t, "leases", allIDs),
		some(t, "names", allNames), some(t, "groups", together), some(t, "ttls", allTTLs), some(t, "pauses", pauses), some(t, "rounds", allRounds)}
}

// some draws one to four elements of a list, or all of it.
func some[T any](t *rapid.T, label string, list []T) (part []T) {
	for range draw(t, label, 5) {
		part = append(part, list[draw(t, label, len(list))])
	}
	if part == nil {
		return list
	}
	return part
}

func newGame(t *rapid.T) *game {
	settings := DefaultSettings()
	settings.MaxWaiters, settings.MaxLeases, settings.MaxFree = 3, 6, 2
	settings.MaxRecent = uint64(rapid.IntRange(4, 9).Draw(t, "most recent leases"))
	g := &game{t: t, s: New(), other: New(), twin: newTwin(settings), last: firstToken, style: newStyle(t)}
	boot := Entry{Term: 1, Commands: []Command{{Op: OpConfigure, MinToken: firstToken, Settings: &settings}}}
	g.index++
	g.s.Apply(g.index, 1, boot)
	g.other.Apply(g.index, 1, boot)
	first := []Command{{Op: OpOpenSession, Node: "n1"}, {Op: OpOpenSession, Node: "n2"}}
	if rapid.Bool().Draw(t, "explicit leases") {
		for i, lease := range allIDs[:2] {
			identity := Identity{Session: 1, Seq: uint64(i) + 1}
			first = append(first, Command{Identity: identity, Op: OpCreateLease, Lease: lease, Owner: "o", TTL: time.Minute})
		}
		g.seq = 2
	}
	g.entry(first)
	return g
}

var attempts = []uint64{0, 1, 2, 3, 1<<32 + 1, 1<<32 + 2} // of two sidecars

var pauses = []time.Duration{0, 0, 0, 0, 0, 1, time.Second / 2, time.Second, 3 * time.Second, 5 * time.Second,
	9 * time.Second,
	10 * time.Second, 15 * time.Second, 61 * time.Second, time.Hour, RememberEnded + time.Minute,
	-3 * time.Second} // a new Raft leader may stamp less than the last one did

func (g *game) step() {
	switch draw(g.t, "aside", 20) {
	case 0:
		g.restart()
	case 1:
		g.snap = g.s.Snapshot()
		g.taken = g.bytes(g.snap)
	case 2:
		g.otherTerm()
	}
	before := g.now
	switch moments := g.twin.moments(); draw(g.t, "time", 6) {
	case 0:
		g.now = g.now.Add(pick(g, "pause", g.style.pauses))
	case 1:
		g.now = max(g.now, pick(g, "moment", append(moments, g.now)))
	}
	if g.now.Sub(before) > SessionTimeout {
		g.entry([]Command{{Op: OpOpenSession, Node: "n1"}}) // those before have ended
	}
	var commands []Command
	for range max(1, draw(g.t, "commands", 7)-2) {
		commands = append(commands, g.command())
	}
	g.entry(commands)
}

// entry applies commands to all three and compares them.
func (g *game) entry(commands []Command) {
	g.index++
	e := Entry{Term: 1, Now: g.now, Wall: int64(g.now) / 1000, Commands: commands}
	g.past = append(g.past, e)
	results, events := g.s.Apply(g.index, 1, e)
	g.twin.advance(g.now)
	for i, c := range commands {
		want := g.twin.do(c)
		if diff := compare(&results[i], &want); diff != "" {
			g.fatalf("at %v %s\n got %+v\nwant %+v\n%s", g.now, show(&c), results[i], want, diff)
		}
		one := Entry{Term: 1, Now: e.Now, Wall: e.Wall, Commands: []Command{c}}
		for range 2 {
			alone, _ := g.other.Apply(g.index, 1, one)
			if err := g.other.Check(); err != nil {
				g.fatalf("at %v %s: %v", g.now, show(&c), err)
			}
			if c.Op == OpOpenSession {
				break // not made to be repeated: it would open two
			}
			if diff := compare(&alone[0], &results[i]); diff != "" {
				g.fatalf("at %v %s: alone or again %+v\n in its batch %+v: %s", g.now, show(&c), alone[0], results[i], diff)
			}
		}
	}
	for i := range events {
		if e := &events[i]; e.Kind == EventGranted {
			if e.Token < g.last || e.Token == g.last && e.Lease != g.owner {
				g.fatalf("token %d after %d", e.Token, g.last)
			}
			g.last, g.owner = e.Token, e.Lease
		}
	}
	if err := g.s.Check(); err != nil {
		g.fatalf("at %v: %v", g.now, err)
	}
	g.same()
}

// fatalf ends the test, and tells the whole history.
func (g *game) fatalf(format string, args ...any) {
	for i := range g.past {
		for j := range g.past[i].Commands {
			g.t.Logf("%v: %s", time.Duration(g.past[i].Now), show(&g.past[i].Commands[j]))
		}
	}
	g.t.Fatalf(format, args...)
}

// same compares what the state holds with what the twin holds.
func (g *game) same() {
	s, w := g.s, g.twin
	if s.token != w.token || s.clock != w.clock || s.leases.Len() != len(w.leases) || s.places.Len() != len(w.places) ||
		s.recent.len() != len(w.ends) || s.sessions.Len() != len(w.sessions) {
		g.fatalf("%+v: %d places, token %d; the twin has %d leases, %d places, %d late ends, %d sessions, token %d", s.Counts(),
			s.places.Len(), s.token, len(w.leases), len(w.places), len(w.ends), len(w.sessions), w.token)
	}
	for _, l := range w.leases {
		if r, ok := s.leases.Get(l.id); !ok || r.deadline != l.deadline || r.explicit != l.explicit {
			g.fatalf("lease %s: %+v, the twin's %+v", l.id, r, l)
		}
	}
	for _, k := range allNames {
		n := s.name(k)
		g.samePlaces(k, slices.Collect(s.holdersOf(k, &n)), w.at(k, true))
		g.samePlaces(k, slices.Collect(s.queue.of(k)), w.at(k, false))
	}
	if len(w.values) != s.stored.Len() {
		g.fatalf("%d values, the twin has %d", s.stored.Len(), len(w.values))
	}
	for name, want := range w.values {
		if v, _ := s.stored.Get(name); v.data != want.data || v.version != want.version || v.ends != want.ends {
			g.fatalf("%s: value %+v, the twin's %+v", name, v, want)
		}
	}
	for lock, all := range w.rounds {
		known, _ := s.rounds.Get(lock)
		last := all[len(all)-1]
		if l := known.latest; l.Name != last.name || l.Outcome != last.how {
			g.fatalf("%s: the last round is %+v, the twin's %+v", lock, l, last)
		}
	}
}

func (g *game) samePlaces(k nameKey, got []uint64, want []*twinPlace) {
	if len(got) != len(want) {
		g.fatalf("%s: %d places, the twin has %d", k.name, len(got), len(want))
	}
	for i, t := range want {
		p, _ := g.s.places.Get(got[i])
		if p.lease != t.lease || p.token != t.token || p.until != max(t.until, t.dead) || p.ended != t.ended || p.value != t.value ||
			!slices.EqualFunc(p.attempts, t.attempts, func(a callerAttempt, id uint64) bool { return a.id == id }) ||
			p.heard() != t.heard() || p.told != t.forGood() || p.round.name() != t.round {
			g.fatalf("%s: place %+v, the twin's %+v", k.name, p, *t)
		}
	}
}

// restart replaces the other state by what its snapshot says.
func (g *game) restart() {
	s, err := Restore(bytes.NewReader(g.bytes(g.other.Snapshot())))
	if err != nil {
		g.fatalf("restore: %v", err)
	}
	g.other = s
}

// otherTerm delivers an entry that a deposed leader stamped: nothing happens.
func (g *game) otherTerm() {
	g.index++
	e := Entry{Term: 7, Now: g.now.Add(time.Hour), Commands: []Command{g.command()}}
	g.s.Apply(g.index, 1, e)
	g.other.Apply(g.index, 1, e)
	g.same()
}

func (g *game) finish() {
	if g.s.Digest() != g.other.Digest() {
		g.fatalf("another batching, or a restart, came to another state")
	}
	if g.taken != nil && !bytes.Equal(g.taken, g.bytes(g.snap)) {
		g.fatalf("a snapshot changed after it was taken")
	}
}

func (g *game) bytes(snap Snapshot) []byte {
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		g.fatalf("%v", err)
	}
	return b.Bytes()
}

var (
	allNames = []nameKey{{Locks, "a"}, {Locks, "b"}, {Locks, "c"}, {Elections, "a"}}
	together = [][]string{{"a", "b"}, {"a", "c"}, {"b", "c"}, {"a", "b", "c"}}
	allIDs   = []ID{id("s1"), id("s2"), id("i1"), id("i2"), id("i3"), id("i4"), id("i5"), id("sl_1")}
	allOps   = []Op{OpAcquire, OpAcquire, OpAcquire, OpAcquire, OpAcquire, OpRelease, OpRelease, OpRelease, OpRenew,
		OpEndWait, OpDisconnect, OpDisconnect, OpDetach,
		OpCreateLease, OpCreateLease, OpRenewLease, OpRevokeLease, OpForceRelease, OpForceRelease, OpKeepAlive, OpOpenSession, OpConfigure, OpStore, OpStore}
	allTTLs   = []time.Duration{15 * time.Second, 15 * time.Second, time.Second, 5 * time.Second, time.Minute, MaxTTL, MaxTTL, MaxTTL}
	allRounds = []string{"", "", "mon", "mon", "tue", "wed"}
	changes   = []Settings{{MinTTL: MinTTL}, {MinTTL: 10 * time.Second}, {MinTTL: time.Hour}, {MaxLeases: 1}, {MaxLeases: 6},
		{MaxWaiters: 1}, {MaxWaiters: 3, MinTTL: MinTTL}, {MaxRecent: 1}, {MaxRecent: 9, MaxLeases: 3}, {MaxFree: 1}}
)

func pick[T any](g *game, label string, list []T) T {
	return list[draw(g.t, label, len(list))]
}

// draw returns a number below n. All are about equally likely. rapid.IntRange prefers small ones.
func draw(t *rapid.T, label string, n int) int {
	const spread = 2654435769 // 2^32 / golden ratio
	return int(uint64(rapid.Uint32().Draw(t, label)*spread) * uint64(n) >> 32)
}

// chance is true once in so many times.
func (g *game) chance(label string, in int) bool {
	return draw(g.t, label, in) == in-1
}

// command makes a new command, or takes an earlier one once more: a duplicate, or one that was long
// under way.
func (g *game) command() Command {
	if len(g.made) > 0 && g.chance("earlier", 8) {
		return pick(g, "which", g.made)
	}
	if len(g.twin.sessions) == 0 {
		return Command{Op: OpOpenSession, Node: "n3"}
	}
	c := g.fresh()
	if len(g.made) > 0 && g.chance("repeat", 6) {
		c = pick(g, "repeated", g.made) // its caller asks again
		c.Identity, c.Cancel = Identity{}, 0
	}
	if c.Op == OpOpenSession {
		return c
	}
	g.seq++
	c.Session, c.Seq = pick(g, "session", g.twin.sessions).id, g.seq
	if g.chance("low", 8) {
		c.Low = g.seq - min(g.seq, 4)
	}
	if slices.Contains([]Op{OpEndWait, OpDisconnect, OpDetach}, c.Op) && len(g.made) > 0 && g.chance("cancel", 3) {
		victim := pick(g, "victim", g.made)
		c.Session, c.Cancel, c.Attempt = victim.Session, victim.Seq, victim.Attempt
	}
	g.made = append(g.made, c)
	if g.chance("late", 10) { // it stays under way; another goes first
		g.seq++
		c.Seq = g.seq
		g.made = append(g.made, c)
	}
	return c
}

func (g *game) renewal() Renewal {
	r := Renewal{Lease: pick(g, "renewed", g.style.leases), Hold: rapid.Bool().Draw(g.t, "hold")}
	k := pick(g, "renewed name", g.style.names)
	r.Space, r.Name = k.space, k.name
	r.Attempt = pick(g, "attempt", attempts)
	if l := g.twin.lease(r.Lease); l != nil && len(g.twin.of(l)) > 0 && !g.chance("another name", 4) {
		p := pick(g, "renewed place", g.twin.of(l))
		r.Space, r.Name = p.at.space, p.at.name
		if p.many && !g.chance("one of several names", 4) {
			for _, q := range g.twin.bound(p)[1:] {
				r.More = append(r.More, q.at.name)
			}
		}
		r.Attempt = pick(g, "its attempt", append(slices.Clone(g.twin.bound(p)[0].attempts), 0))
	}
	return r
}

func (g *game) fresh() Command {
	c := Command{Op: pick(g, "op", g.style.ops), Lease: pick(g, "lease", g.style.leases)}
	k, tries := pick(g, "name", g.style.names), attempts
	switch c.Op {
	case OpOpenSession:
		return Command{Op: OpOpenSession, Node: "n3"}
	case OpConfigure:
		return Command{Op: OpConfigure, Settings: new(pick(g, "limits", changes))}
	case OpCreateLease:
		c.Owner, c.TTL = "o", pick(g, "ttl", g.style.ttls)
		c.Given = Given(rapid.IntRange(0, 7).Draw(g.t, "given"))
		if rapid.Bool().Draw(g.t, "explicit") {
			c.Lease = pick(g, "explicit lease", allIDs[:2])
		}
		g.charge(&c)
		return c
	case OpRenewLease, OpRevokeLease:
		if c.Op == OpRevokeLease && g.chance("forced", 3) {
			c.Force, c.Why = true, "why"
		}
		return c
	case OpKeepAlive:
		c.Lease, c.Renewals = "", []Renewal{g.renewal(), g.renewal()}
		if rapid.Bool().Draw(g.t, "resumes") {
			c.Op = OpResume
		}
		return c
	}
	if len(g.twin.places) > 0 && !g.chance("stranger", 4) && (c.Op != OpAcquire || g.chance("again", 3)) {
		p := pick(g, "place", g.twin.places)
		c.Lease, k = p.lease, p.at // one that has something to do with the name
		tries = append(slices.Clone(p.attempts), 0)
	}
	if c.Op == OpStore {
		return g.store(k)
	}
	c.Space, c.Name = k.space, k.name
	switch c.Op {
	case OpAcquire:
		c.Owner, c.TTL = "o", pick(g, "ttl", g.style.ttls)
		c.Limit, c.Wait = 1, rapid.IntRange(0, 3).Draw(g.t, "wait") > 0
		c.Hold = g.chance("hold", 4)
		if c.Space == Locks || g.chance("several leaders", 30) {
			c.Limit = uint32(rapid.IntRange(0, 3).Draw(g.t, "limit"))
		}
		if c.Space == Elections {
			c.Value = pick(g, "value", []string{"", "x", "y"})
		} else if g.chance("together", 3) {
			names := pick(g, "names", g.style.groups)
			c.Name, c.More, c.Limit = names[0], names[1:], 1
		} else if round := pick(g, "round", g.style.rounds); round != "" {
			c.Limit, c.Round = 1, &RoundRequest{Name: round, Runs: uint32(rapid.IntRange(0, 3).Draw(g.t, "runs"))}
		}
		c.Attempt = pick(g, "attempt", attempts)
		if !c.Wait && c.Space == Locks && len(c.More) == 0 && g.chance("writes", 2) {
			c.Write = &Write{Data: pick(g, "data", []string{"", "1", "2"}), Ends: g.chance("ends", 2)}
		}
		if c.Space == Locks && c.Round == nil && len(c.More) == 0 && g.chance("consul", 3) {
			c.Value, c.Reclaim = "tag", true
		}
		if g.chance("gives parameters", 3) {
			c.Given = Given(rapid.IntRange(0, 127).Draw(g.t, "given"))
		}
		g.charge(&c)
	case OpRelease, OpForceRelease:
		if c.Op == OpForceRelease && g.chance("by anybody", 2) {
			c.Lease = ""
		}
		c.Token, c.Unused = g.someToken(k, c.Lease), c.Op == OpRelease && g.chance("unused", 3)
		if c.Op == OpRelease && !c.Unused && g.chance("exit", 2) {
			c.Exit = new(uint8(rapid.IntRange(0, 1).Draw(g.t, "exit code")))
		}
		if c.Op == OpForceRelease {
			c.Why, c.Immediate = "why", g.chance("immediate", 4)
			c.DeleteValue = c.Space == Locks && g.chance("deletes value", 4)
		}
	case OpEndWait, OpDisconnect, OpDetach:
		c.Attempt = pick(g, "attempt", tries)
		if c.Op == OpDisconnect {
			c.Told, c.Latest = rapid.Bool().Draw(g.t, "told"), rapid.Bool().Draw(g.t, "latest")
		}
		if l := g.twin.lease(c.Lease); l != nil && c.Space == Locks && !l.explicit {
			c.Name = pick(g, "its name", g.twin.of(l)).at.name
		}
	case OpRenew:
		if c.Space == Elections && rapid.Bool().Draw(g.t, "new value") {
			c.Value, c.Given = "z", GivenValue
		}
	}
	return c
}

// store makes a command that writes or deletes a value, often under a condition.
func (g *game) store(k nameKey) Command {
	c := Command{Op: OpStore, Name: k.name, Token: g.someToken(k, "")}
	if g.chance("version", 2) {
		c.IfVersion = new(pick(g, "which version", []Version{0, g.twin.values[k.name].version, g.twin.deleted[k.name], Version(g.twin.token)}))
	}
	if !g.chance("deletes", 4) {
		c.Write = &Write{Data: pick(g, "data", []string{"", "1", "2"})}
	}
	return c
}

// someToken is none, one of this lease's at the name, now or before, another holder's, or just a
// recent one. charge makes some commands those of an API key with a quota. Two sidecars may know
// two quotas.
func (g *game) charge(c *Command) {
	if g.chance("quota", 3) {
		c.Account, c.Quota = pick(g, "key", []string{"web", "jobs"}), uint32(rapid.IntRange(1, 3).Draw(g.t, "quota of it"))
	}
}

func (g *game) someToken(k nameKey, id ID) Token {
	l := g.twin.lease(id)
	var own []Token
	for _, p := range g.twin.at(k, true) {
		if p.lease == id || id == "" {
			own = append(own, p.token)
		}
	}
	switch i := rapid.IntRange(0, 7).Draw(g.t, "token"); {
	case i < 5 && l != nil && l.explicit && len(own) > 0, i == 5 && len(own) > 0, id == "" && i < 7 && len(own) > 0:
		return pick(g, "own", own)
	case i == 6 && l != nil && len(l.gaveUp) > 0:
		return pick(g, "given up", l.gaveUp)
	case i == 7:
		return g.twin.token - Token(rapid.IntRange(0, 4).Draw(g.t, "ago"))
	}
	return 0
}

// compare tells the first difference between two results in what a caller relies on. Texts for
// people and copies of the command's own parameters are left out.
func compare(got, want *Result) string {
	switch {
	case got.Code != want.Code:
		return "code"
	case got.Session != want.Session:
		return "session"
	case want.Code == LeaseEnded || want.Code == NotHolder:
		if got.Reason != want.Reason || got.EndedAgo != want.EndedAgo || got.Why != want.Why {
			return "reason"
		}
		return ""
	case want.Code == LockHeld || want.Code == WaitTimeout || want.Code == TooManyWaiters:
		if got.QueueLength != want.QueueLength || got.RetryAfter != want.RetryAfter || len(got.Holders) != len(want.Holders) {
			return "queue length, retry after or number of holders"
		}
		for i := range got.Holders {
			a, b := &got.Holders[i], &want.Holders[i]
			if a.Token != b.Token || a.ExpiresIn != b.ExpiresIn || a.Ended != b.Ended {
				return "holders"
			}
		}
		return ""
	case got.Version != want.Version:
		return "version"
	case want.Code != OK:
		return ""
	case want.Token != 0 && got.Token != want.Token:
		return "token"
	case got.Created != want.Created || got.Standing != want.Standing || got.Position != want.Position:
		return "created, standing or position"
	case !slices.Equal(got.Kept, want.Kept):
		return "kept"
	case got.Remaining != want.Remaining || got.FreeIn != want.FreeIn:
		return "remaining"
	case !slices.Equal(got.Places, want.Places):
		return "places"
	}
	return ""
}

func show(c *Command) string { return strings.ReplaceAll(fmt.Sprintf("%+v", *c), "_", "") }
