package locks

import (
	"errors"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// faultyLink connects a sidecar to the cluster. It drops, delays and duplicates commands, responses and
// notifications.
type faultyLink struct{ *simulation }

var errConnLost = errors.New("the connection was lost")

// Propose sends a command once and injects a fault into one command in three.
func (l faultyLink) Propose(cluster string, p *replica.Proposal, _ replica.QueueOptions) error {
	c, err := lease.DecodeCommand(p.Command)
	if err != nil {
		return err
	}
	p.TryTakeOwnership()
	go func() { p.OnResult(l.deliver(cluster, c)) }()
	return nil
}

func (l faultyLink) deliver(cluster string, sent lease.Command) (lease.Result, error) {
	requestDelay, responseDelay, lost := 5*time.Millisecond, 5*time.Millisecond, false
	if sent.Op() == lease.OpEndWait { // so that grants and forced releases often overtake it
		requestDelay = 5 * time.Second
	}
	switch l.drawFault() {
	case 0:
		time.Sleep(l.upTo(300 * time.Millisecond))
		return lease.Result{}, replica.ErrNotApplied
	case 1, 2:
		responseDelay, lost = 2*time.Second, true
	case 3, 4: // the command arrives late; the caller may have given up by then
		go l.sendLate(cluster, sent, 15*time.Second)
		time.Sleep(l.upTo(500 * time.Millisecond))
		return lease.Result{}, errConnLost
	case 5, 6: // the command arrives twice
		go l.sendLate(cluster, sent, 10*time.Second)
	case 7, 8:
		requestDelay = 3 * time.Second
	case 9:
		responseDelay = 3 * time.Second
	}
	time.Sleep(l.upTo(requestDelay))
	res, err := l.fakeCluster.propose(cluster, sent)
	time.Sleep(l.upTo(responseDelay))
	if lost {
		return lease.Result{}, errConnLost
	}
	return res, err
}

// Watch injects a fault into every other notification. A notification may arrive after its watch was stopped.
func (l faultyLink) Watch(w replica.Watch, c Consistency, notify func(replica.Notification)) (stop func()) {
	return l.fakeCluster.Watch(w, c, func(n replica.Notification) {
		go func() {
			switch fault := l.drawFault(); {
			case fault < 15:
			case fault < 19: // lost with its connection
				time.Sleep(l.upTo(time.Second))
				n = replica.Notification{Interrupted: true}
			case fault < 23: // repeated
				notify(n)
				time.Sleep(l.upTo(10 * time.Second))
			case fault < 28:
				time.Sleep(l.upTo(time.Second))
			default:
				time.Sleep(l.upTo(15 * time.Second))
			}
			notify(n)
		}()
	})
}

func (l faultyLink) sendLate(cluster string, c lease.Command, delay time.Duration) {
	time.Sleep(l.upTo(delay))
	_, _ = l.fakeCluster.propose(cluster, c)
}

// drawFault picks the fault for a command. Numbers that deliver has no case for mean no fault.
func (s *simulation) drawFault() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.healed {
		return -1
	}
	return s.rng.IntN(30)
}
