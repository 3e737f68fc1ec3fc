package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// scene is a short script of events with random parts. Faults that strike by chance seldom bring
// these events together in the right order.
type scene struct {
	name  string
	spare bool // it needs one
	play  func(s *search)
}

// scenes are all scripts. Each history draws a few of them and repeats those.
var scenes = []scene{
	{"a node vanishes while another is replaced", true, (*search).vanishDuringReplacement},
	{"a member is removed right after another died", false, (*search).removeAfterDeath},
	{"a voter returns after a replacement, without the leader", true, (*search).returnWithoutLeader},
	{"a machine is reverted while another node is cut off", false, (*search).revertDuringPartition},
	{"a spare returns to an idle group, and a voter dies", true, (*search).dieWhileIdle},
	{"a waiter's sidecar dies, and the caller gives up elsewhere", false, (*search).giveUpElsewhere},
	{"clients close free locks early", false, (*search).closeTogether},
}

// drawScenes chooses the few scenes of a history.
func (s *search) drawScenes() (few []scene) {
	all := slices.Concat(scenes, partialScenes)
	for _, k := range s.rng.Perm(len(all)) {
		if strings.Contains(all[k].name, *searchPlay) && (s.spares > 0 || !all[k].spare) {
			few = append(few, all[k])
		}
	}
	return few[:min(len(few), 1+s.rng.IntN(2))]
}

// play brings the group into order, plays a scene, and demands that the group serves.
func (s *search) play(one scene) {
	s.revive(nil)
	if !s.mustServe("before a scene", 30*time.Second) || !s.inOrder(20*time.Second) {
		return
	}
	if one.spare && len(s.configuration().Servers) == founders {
		return // after a recovery, too few sidecars may run
	}
	s.note("scene: %s", one.name)
	s.sum.add("scene: "+one.name, 1)
	one.play(s)
	s.bury()
	if !s.w.t.Failed() && s.mustServe("after a scene", 30*time.Second) {
		s.revive(nil)
	}
}

// inOrder waits until all members run, and there are as many voters and spares as wanted. It
// returns false if that takes too long.
func (s *search) inOrder(limit time.Duration) bool {
	for begin := time.Now(); time.Since(begin) < limit; time.Sleep(50 * time.Millisecond) {
		s.bury()
		c, alive := s.configuration(), s.soundNow()
		all := replica.CountVoters(c) == founders && len(c.Servers) >= min(founders+s.spares, len(alive)) &&
			s.w.leader() != nil
		for _, one := range c.Servers {
			all = all && alive[one.ID]
		}
		if all {
			time.Sleep(2 * membership.StableFor) // or a spare does not count as caught up
			return true
		}
	}
	return false
}

// members returns the leader, and in random order the other voters and the members without a vote.
func (s *search) members() (leader *box, others, spares []*box) {
	c, l := s.configuration(), s.w.leader()
	for _, k := range s.rng.Perm(len(s.boxes)) {
		switch b := s.boxes[k]; {
		case b.host == l:
			leader = b
		case replica.Votes(c, b.id):
			others = append(others, b)
		case replica.Contains(c, b.id):
			spares = append(spares, b)
		}
	}
	return leader, others, spares
}

// vanish makes a box unreachable: it loses its power, or its network, which closes no connection.
func (s *search) vanish(b *box) {
	if s.rng.IntN(2) == 0 {
		b.powerCut()
		return
	}
	s.note("%s is cut off", b.name)
	s.cutOff(b)
}

// between returns a random time, in whole milliseconds.
func (s *search) between(from, to time.Duration) time.Duration {
	return from + time.Duration(s.rng.Int64N(int64((to-from)/time.Millisecond)))*time.Millisecond
}

// vanishDuringReplacement loses a voter, and another member about when the group replaces the
// first.
func (s *search) vanishDuringReplacement() {
	leader, others, spares := s.members()
	if leader == nil || len(others) < 2 || len(spares) == 0 {
		return
	}
	s.vanish(others[0])
	time.Sleep(s.between(4*time.Second, 5500*time.Millisecond))
	if s.rng.IntN(4) == 0 {
		time.Sleep(s.between(0, 3*time.Second))
	}
	s.vanish(spares[0])
	time.Sleep(s.between(time.Second, 10*time.Second))
}

// removeAfterDeath loses a voter, and has an administrator remove another one that runs.
func (s *search) removeAfterDeath() {
	leader, others, _ := s.members()
	if leader == nil || len(others) < 2 {
		return
	}
	s.vanish(others[0])
	time.Sleep(s.between(0, 2*time.Second))
	err := leader.host.up().RemoveMember(within(20*time.Second), string(others[1].id))
	s.note("remove %s: %v", others[1].name, err)
	time.Sleep(s.between(0, 5*time.Second))
}

// returnWithoutLeader replaces a voter while another one is away. Then the leader dies and the
// other one returns, with an old configuration.
func (s *search) returnWithoutLeader() {
	leader, others, spares := s.members()
	if leader == nil || len(others) < 2 || len(spares) == 0 {
		return
	}
	s.vanish(others[0])
	err := others[1].host.up().Leave(within(15 * time.Second))
	s.note("%s has left: %v", others[1].name, err)
	others[1].shutDown()
	time.Sleep(s.between(0, 10*time.Second))
	if c := s.configuration(); !replica.Votes(c, others[0].id) || !replica.Votes(c, spares[0].id) {
		return
	}
	leader.powerCut()
	s.heal()
	others[0].up()
}

// revertDuringPartition loses entries that only two voters have, from the disk of one of them: the
// machine is reverted to a snapshot. The other one loses its power, and the third returns.
func (s *search) revertDuringPartition() {
	b := s.copyDisk()
	leader, others, _ := s.members()
	if b == nil || leader == nil || leader == b || len(others) < 2 {
		return
	}
	third := others[0]
	if third == b {
		third = others[1]
	}
	s.cutOff(third)
	s.write(leader, 1+s.rng.IntN(5))
	time.Sleep(s.between(0, 2*time.Second))
	if !s.mayLose(b) {
		return
	}
	b.powerCut()
	leader.powerCut()
	s.heal()
	b.revert(s.rng.IntN(4) > 0)
	time.Sleep(s.between(time.Second, 8*time.Second))
	s.bury()
	leader.up()
}

// dieWhileIdle has a spare miss a change of the leader and what follows. When it returns, nobody
// writes. Then a voter dies.
func (s *search) dieWhileIdle() {
	_, _, spares := s.members()
	if len(spares) == 0 {
		return
	}
	s.cutOff(spares[0])
	if l := s.w.leader(); l != nil {
		l.up().replica.Member().Raft.LeadershipTransfer()
	}
	for range 1 + s.rng.IntN(5) {
		time.Sleep(1500 * time.Millisecond)
		if leader, _, _ := s.members(); leader != nil {
			s.write(leader, 10+s.rng.IntN(20))
		}
	}
	time.Sleep(s.between(0, 5*time.Second))
	s.heal()
	time.Sleep(s.between(0, 10*time.Second))
	s.mustReplace()
}

// write makes entries that leave nothing behind.
func (s *search) write(b *box, n int) {
	for range n {
		name := fmt.Sprintf("write-%d", time.Now().UnixNano())
		if out, err := b.host.up().Acquire(within(5*time.Second), lockCommand("write", name, time.Hour, 1), 0); err != nil ||
			out.Code != lease.OK {
			return
		}
		if _, err := b.host.up().Do(within(5*time.Second), lease.Command{Op: lease.OpRelease, Space: lease.Locks,
			Name: "write", Lease: lockCommand("write", name, 0, 1).Lease}); err != nil {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (s *search) newClient(name string) *client {
	return &client{w: s.w, h: s.h, name: fmt.Sprintf("%s-%d", name, time.Since(s.begun)/time.Millisecond),
		rng: rand.New(rand.NewPCG(s.rng.Uint64(), 1))}
}

// giveUpElsewhere has a client wait at a sidecar that dies. The client repeats the call at others
// until it is told that its wait is over, or gives up before that. Then the lock becomes free.
func (s *search) giveUpElsewhere() {
	c := s.newClient("elsewhere")
	holder := lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: c.name, Lease: c.freshID(), TTL: time.Minute,
		Limit: 1}
	if got := c.say(holder, 0, 0); got.err != nil {
		return
	}
	waiter := holder
	waiter.Lease, waiter.TTL = c.freshID(), s.between(5*time.Second, 30*time.Second)
	if s.rng.IntN(2) == 0 {
		waiter.Round = &onlyRound
	}
	b := s.someone()
	first := make(chan *call, 1)
	go func() { first <- c.sayAt(b.host, b.host.up(), waiter, 10*time.Second, 0) }()
	time.Sleep(s.between(time.Millisecond, 500*time.Millisecond))
	b.powerCut()
	<-first
	for range s.rng.IntN(5) {
		got := c.say(waiter, s.between(0, 2*time.Second), 0)
		if got.err == nil && got.out.Standing == lease.Holding {
			return
		}
		if got.code() == lease.WaitTimeout {
			s.mustBeOutOfLine(c, waiter)
		}
		if got.code() != OutcomeUnknown {
			break
		}
	}
	s.inVain(waiter)
	if !s.mustServe("before the holder releases", 30*time.Second) {
		return
	}
	for range 10 { // the Raft leader may have been lost
		if got := c.say(lease.Command{Op: lease.OpRelease, Space: holder.Space, Name: holder.Name, Lease: holder.Lease}, 0,
			0); got.err == nil {
			break
		}
	}
	s.mustBeFree()
}

// mustBeOutOfLine has another client ask for a held lock after the only waiter was told that its
// wait is over.
func (s *search) mustBeOutOfLine(c *client, waiter lease.Command) {
	other := waiter
	other.Lease, other.Round = c.freshID(), nil
	if got := c.say(other, 0, 0); got.err == nil && got.out.Standing != lease.Holding && got.out.QueueLength > 0 {
		s.fail("STILL IN LINE: the wait for %s is over, and %d wait for it", waiter.Name, got.out.QueueLength)
	}
}

// closeTogether has clients close free locks early while nothing else happens.
func (s *search) closeTogether() {
	for range 10 {
		s.closeEarly(s.newClient("early"))
	}
}

// cutOff disconnects a box from all others until the network is healed.
func (s *search) cutOff(b *box) {
	s.mu.Lock()
	b.cut = time.Now()
	s.mu.Unlock()
	s.w.isolate(b.host)
}

// reconnect ends cutOff.
func (s *search) reconnect(b *box) {
	s.mu.Lock()
	b.cut = time.Time{}
	s.mu.Unlock()
	for _, o := range s.w.others(b.host) {
		s.w.net.Heal(b.name, o)
		s.w.net.Heal(o, b.name)
	}
}

// reachable reports whether a box has been up and connected for the time given. s.mu is held.
func (b *box) reachable(lately time.Duration) bool {
	return b.id != "" && (b.down.IsZero() || time.Since(b.down) < lately) && (b.cut.IsZero() || time.Since(b.cut) < lately)
}
