package locks

import (
	"errors"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// badLink connects one sidecar to the group. It loses, delays and repeats commands and answers.
type badLink struct{ *search }

var errLost = errors.New("the connection was lost")

// Propose sends a command once. Something goes wrong with one command in three.
func (l badLink) Propose(cluster string, p *replica.Proposal, _ replica.Rank) error {
	var c lease.Command
	if err := lease.Decode(p.Command, &c); err != nil {
		return err
	}
	p.Claim()
	go func() { p.Done(l.carry(cluster, c)) }()
	return nil
}

func (l badLink) carry(cluster string, sent lease.Command) (lease.Result, error) {
	there, back, lost := 5*time.Millisecond, 5*time.Millisecond, false
	if sent.Op == lease.OpEndWait { // so that grants and forced releases often come before it
		there = 5 * time.Second
	}
	switch l.fault() {
	case 0:
		time.Sleep(l.upTo(300 * time.Millisecond))
		return lease.Result{}, replica.ErrNotApplied
	case 1, 2:
		back, lost = 2*time.Second, true
	case 3, 4: // the command arrives late; the caller may have given up by then
		go l.sendLate(cluster, sent, 15*time.Second)
		time.Sleep(l.upTo(500 * time.Millisecond))
		return lease.Result{}, errLost
	case 5, 6: // the command arrives twice
		go l.sendLate(cluster, sent, 10*time.Second)
	case 7, 8:
		there = 3 * time.Second
	case 9:
		back = 3 * time.Second
	}
	time.Sleep(l.upTo(there))
	res, err := l.memoryGroup.propose(cluster, &sent)
	time.Sleep(l.upTo(back))
	if lost {
		return lease.Result{}, errLost
	}
	return res, err
}

func (l badLink) sendLate(cluster string, c lease.Command, delay time.Duration) {
	time.Sleep(l.upTo(delay))
	_, _ = l.memoryGroup.propose(cluster, &c)
}

// fault returns what goes wrong with a command: a number that Propose knows, or another one for
// nothing.
func (s *search) fault() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calm {
		return -1
	}
	return s.rng.IntN(30)
}
