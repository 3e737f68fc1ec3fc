package cli

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidwall/btree"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestYear_FiveMachines_EachRoundIsDoneOnce runs a regular job on five machines for a year, with the
// decisions of `run` and the real state machine. Clocks are wrong, machines and the whole group are off,
// jobs fail or take too long, and supervisors start them again.
//
// It does not run in parallel with other tests. Its subtests keep every thread busy, which would delay
// the goroutines of the tests that supervise real processes by seconds.
func TestYear_FiveMachines_EachRoundIsDoneOnce(t *testing.T) {
	for seed, zones := range [][]string{{"Europe/Berlin"}, {"America/New_York"}, {"Asia/Kolkata"},
		{"Europe/Berlin", "America/New_York", "Asia/Kolkata"}} {
		for i := range crontabs {
			line := &crontabs[i]
			if line.wild && len(zones) > 1 {
				continue // half past in India is another hour than that of the others
			}
			if (seed+i)%4 >= testenv.Cases(1, 4) {
				continue // the default suite runs each line in only one of the four sets of zones
			}
			t.Run(fmt.Sprint(line.fields, " in ", zones), func(t *testing.T) {
				t.Parallel()
				newYear(t, line, zones, uint64(10*seed+i)).run()
			})
		}
	}
}

// year is a group of five machines that run a line of their crontabs.
type year struct {
	t       *testing.T
	random  *rand.Rand
	line    *crontab
	hosts   []*cronHost
	none    []span // without a majority, although the machines are on
	agenda  btree.Map[int64, []func()]
	now     time.Time
	working *onceRun // that has the lock

	state   *lease.State
	index   uint64
	command lease.Identity // of the last command
	said    lease.Time     // when it was applied
	clock   lease.Time     // stands still without a majority
	up      bool

	starts []*onceRun // that have not ended
	serial int
	rounds map[string]*yearRound // by name
	names  map[int64]string      // of the rounds, by the minute that cron meant
}

// yearRound counts what happened to a round.
type yearRound struct{ runs, done, success, failure, killed int }

// onceRun is a `sidelock run --once-per`.
type onceRun struct {
	runCommand
	host    *cronHost
	lease   lease.ID
	retries int // by its supervisor
	token   lease.Token
	exit    *uint8 // of the job
	ended   bool
}

func newYear(t *testing.T, line *crontab, zones []string, seed uint64) *year {
	y := &year{t: t, random: rand.New(rand.NewPCG(seed, 0)), line: line, now: yearBegins,
		state: lease.New(), rounds: map[string]*yearRound{}, names: map[int64]string{}}
	settings := lease.DefaultSettings()
	y.apply(lease.Command{Op: lease.OpConfigure, Settings: &settings})
	for i := range 5 {
		zone, err := time.LoadLocation(zones[i%len(zones)])
		if err != nil {
			t.Fatal(err)
		}
		h := newCronHost(y.random, fmt.Sprint("host-", i), zone, seed%2 == 1)
		y.hosts = append(y.hosts, h)
		for _, s := range h.starts(line) {
			y.at(s.at, func() { y.begin(h, &s.minute, y.random.IntN(3)) })
		}
		for _, s := range h.off {
			y.at(s.from, func() { y.kill(h); y.look() })
			y.at(s.to, y.look)
		}
	}
	for at := yearBegins; at.Before(yearEnds); at = at.Add(time.Duration(y.random.Int64N(int64(40 * day)))) {
		longest := []time.Duration{2 * time.Minute, 10 * time.Hour, 3 * day}[y.random.IntN(3)]
		s := span{at, at.Add(time.Duration(y.random.Int64N(int64(longest))))}
		y.none = append(y.none, s)
		y.at(s.from, y.look)
		y.at(s.to, y.look)
	}
	return y
}

// at plans a step of the simulation.
func (y *year) at(t time.Time, do func()) {
	second := t.Add(time.Second - 1).Unix() // not before t
	steps, _ := y.agenda.Get(second)
	y.agenda.Set(second, append(steps, do))
}

func (y *year) after(d time.Duration, do func()) { y.at(y.now.Add(max(d, time.Second)), do) }

func (y *year) run() {
	for y.look(); ; {
		next, _, _ := y.agenda.Min()
		if next == 0 || next >= yearEnds.Unix() {
			break
		}
		if y.pass(time.Unix(next, 0)); y.now.Unix() < next {
			continue // a renewal may have planned an earlier step
		}
		_, steps, _ := y.agenda.PopMin()
		for _, do := range steps {
			do()
		}
	}
	if err := y.state.Check(); err != nil {
		y.t.Error(err)
	}
	y.judge()
}

// pass lets time pass until to, or until the sidecars renew what their clients hold or wait for.
func (y *year) pass(to time.Time) {
	step, renews := max(0, to.Sub(y.now)), y.up && len(y.starts) > 0
	if renews {
		step = min(step, 8*time.Second)
	}
	y.now = y.now.Add(step)
	if y.up {
		y.clock = y.clock.Add(step)
	}
	if renews {
		y.renew()
	}
}

// judge fails unless each round was done once, or every start said that it was not.
func (y *year) judge() {
	for _, s := range y.starts {
		delete(y.rounds, s.round.name) // the year ends before the round does
	}
	var all yearRound
	for name, r := range y.rounds {
		if r.done > 1 || r.runs > 1 || r.done == 0 && r.success > 0 || r.done == 0 && r.failure+r.killed == 0 {
			y.t.Errorf("round %s: %+v", name, *r)
		}
		all.runs += r.runs
		all.done += r.done
	}
	y.t.Logf("%d rounds: %d were done, %d failed, %d never began", len(y.rounds), all.done, all.runs-all.done, len(y.rounds)-all.runs)
	if 100*all.done < 80*len(y.rounds) || len(y.rounds) < 10 {
		y.t.Errorf("only %d of %d rounds were done", all.done, len(y.rounds))
	}
}

// look sees whether there is a majority. When it is back, all go on that have waited for it.
func (y *year) look() {
	on := 0
	for _, h := range y.hosts {
		if !h.isOff(y.now) {
			on++
		}
	}
	cut := slices.ContainsFunc(y.none, func(s span) bool { return s.has(y.now) })
	before := y.up
	y.up = on > len(y.hosts)/2 && !cut
	switch {
	case y.up == before:
	case y.up:
		for _, s := range slices.Clone(y.starts) {
			y.ask(s)
		}
	case y.working != nil: // without renewals, `run` ends the job after a TTL
		s, since := y.working, y.clock
		y.after(s.TTL, func() {
			if y.clock == since && s.exit == nil && !s.ended {
				y.leave(s, ExitLost)
			}
		})
	}
}

// begin starts the line. minute is the one that cron means; nil: a supervisor starts it again.
func (y *year) begin(h *cronHost, minute *int64, retries int) {
	if h.isOff(y.now) {
		return
	}
	y.serial++
	s := &onceRun{host: h, retries: retries, lease: lease.ID(fmt.Sprintf("start-%032d", y.serial))}
	s.Lock, s.OncePer, s.Attempts = []string{"nightly"}, y.line.fields, 1
	now := h.reads(y.now)
	if err := s.chooseRound(&call{}, now); err != nil {
		y.t.Fatal(err)
	}
	if minute != nil && cmp.Or(y.names[*minute], s.round.name) != s.round.name {
		y.t.Errorf("%s: cron on %s means %s, and run takes it for %s", now, h.name, y.names[*minute], s.round.name)
	}
	if minute != nil {
		y.names[*minute] = s.round.name
	}
	if y.rounds[s.round.name] == nil {
		y.rounds[s.round.name] = &yearRound{}
	}
	y.starts = append(y.starts, s)
	y.after(s.patience(now), func() { y.giveUp(s) })
	y.ask(s)
}

// ask asks the group for the lock, or tells it how the job ended.
func (y *year) ask(s *onceRun) {
	switch {
	case !y.up || s.ended:
	case s.exit != nil:
		y.apply(lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: s.Lock[0], Lease: s.lease, Exit: s.exit})
		y.leave(s, int(*s.exit))
	default:
		y.refused(s, y.acquire(s).Code)
	}
}

func (y *year) acquire(s *onceRun) lease.Result {
	return y.apply(lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: s.Lock[0], Lease: s.lease, Owner: s.host.name,
		TTL: s.TTL, Limit: 1, Wait: true, Attempt: 1, Round: &lease.RoundRequest{Name: s.round.name, Runs: uint32(s.Attempts)}})
}

// refused ends a start whose round is over.
func (y *year) refused(s *onceRun, code lease.Code) {
	switch code {
	case lease.OK:
	case api.RoundDone:
		y.notRun(s, client.ErrRoundDone)
	case api.RoundFailed:
		y.notRun(s, client.ErrRoundFailed)
	default:
		y.t.Errorf("%s: %s", y.now, code)
	}
}

// apply applies a command, and then tells the starts what has become of them.
func (y *year) apply(c lease.Command) lease.Result {
	y.index++
	e := lease.Entry{Term: 1, Now: y.clock, Wall: y.now.UnixMicro()}
	if y.clock.Sub(y.said) > lease.SessionTimeout/2 || y.command.Session == 0 && c.Op != lease.OpConfigure {
		e.Commands = append(e.Commands, lease.Command{Op: lease.OpOpenSession})
		y.command = lease.Identity{Session: y.command.Session + 1}
	}
	y.said = y.clock
	y.command.Seq, y.command.Low = y.command.Seq+1, y.command.Seq+1
	c.Identity = y.command
	e.Commands = append(e.Commands, c)
	results, events := y.state.Apply(y.index, 1, e)
	for _, e := range events {
		i := slices.IndexFunc(y.starts, func(s *onceRun) bool { return s.lease == e.Lease })
		switch {
		case i < 0:
		case e.Kind == lease.EventGranted:
			y.work(y.starts[i], e.Token)
		case e.Kind == lease.EventLeft:
			y.refused(y.starts[i], lease.Code(e.Reason.String()))
		}
	}
	return results[len(results)-1]
}

func (y *year) renew() {
	var all []lease.Renewal
	for _, s := range y.starts {
		all = append(all, lease.Renewal{Space: lease.Locks, Name: s.Lock[0], Lease: s.lease, Attempt: 1, Hold: true})
	}
	y.apply(lease.Command{Op: lease.OpKeepAlive, Renewals: all})
}

// work runs the job.
func (y *year) work(s *onceRun, token lease.Token) {
	if y.working != nil {
		y.t.Errorf("%s: %s and %s work at the same time", y.now, y.working.host.name, s.host.name)
	}
	y.working, s.token = s, token
	y.rounds[s.round.name].runs++
	y.acquire(s) // the sidecar claims the grant before it tells the client
	longest := 2 * time.Minute
	if y.random.IntN(50) == 0 {
		longest = min(s.round.length*3/2, 2*day)
	}
	y.after(time.Duration(y.random.Int64N(int64(longest))), func() {
		if s.ended {
			return
		}
		y.working = nil
		s.exit = new(uint8)
		if y.random.IntN(20) == 0 {
			*s.exit = 3
		} else {
			y.rounds[s.round.name].done++
		}
		y.ask(s)
		y.after(resultWithin, func() { y.leave(s, int(*s.exit)) })
	})
}

func (y *year) giveUp(s *onceRun) {
	switch {
	case s.ended || s.token != 0:
	case !y.up:
		y.notRun(s, client.ErrUnavailable)
	default:
		y.notRun(s, client.ErrHeld)
		y.apply(lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: s.Lock[0], Lease: s.lease, Unused: true})
	}
}

// notRun ends a start with the exit code that `run` chooses.
func (y *year) notRun(s *onceRun, why error) {
	latest := &api.Round{} // without a majority it is not known
	if r := y.state.Answer(lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: s.Lock[0]}).Info.Round; r != nil && y.up {
		latest = &api.Round{Name: r.Name, State: r.Outcome.String(), Owner: r.Owner}
	}
	_, code := s.outcome(why, latest, func(time.Time) string { return "" })
	y.leave(s, code)
}

// leave ends a start. Its supervisor may start it again after a failure.
func (y *year) leave(s *onceRun, code int) {
	if s.ended {
		return
	}
	y.end(s)
	if code == 0 {
		y.rounds[s.round.name].success++
		return
	}
	y.rounds[s.round.name].failure++
	if s.retries > 0 {
		y.after(5*time.Minute, func() { y.begin(s.host, nil, s.retries-1) })
	}
}

func (y *year) end(s *onceRun) {
	s.ended = true
	y.starts = slices.DeleteFunc(y.starts, func(other *onceRun) bool { return other == s })
	if y.working == s {
		y.working = nil
	}
}

// kill ends what runs on a machine that is turned off.
func (y *year) kill(h *cronHost) {
	for _, s := range slices.Clone(y.starts) {
		if s.host == h {
			y.rounds[s.round.name].killed++
			y.end(s)
		}
	}
}
