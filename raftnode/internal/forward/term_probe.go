package forward

import (
	"encoding/binary"
	"sync"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// termProber is the leader's side of the term probes on one connection (docs/adr/0006). Only one probe is in flight, so
// that reads cannot flood a slow link at the pace of a fast one.
type termProber struct {
	writer *frameWriter

	mu       sync.Mutex
	inFlight func(term uint64)
	next     func(term uint64) // the response to the probe in flight is too old for it
}

var _ replica.TermProber = (*termProber)(nil)

func (p *termProber) ProbeTerm(done func(term uint64)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next = done; p.inFlight == nil {
		p.sendNextLocked()
	}
}

func (p *termProber) sendNextLocked() {
	if p.inFlight, p.next = p.next, nil; p.inFlight != nil {
		_ = p.writer.send(0, frameTermProbe, nil) // a closed connection confirms no reads
	}
}

func (p *termProber) handleResponse(payload []byte) {
	p.mu.Lock()
	done := p.inFlight
	p.sendNextLocked()
	p.mu.Unlock()
	if term, _ := cutTerm(payload); done != nil {
		done(term)
	}
}

// appendCurrentTerm appends the term with which this node confirms reads. It is 0, which confirms nothing, unless the node
// runs Raft in the leader's cluster. [Client.Term] would not do, because it includes terms that other nodes have reported.
func (c *Conn) appendCurrentTerm(b []byte) []byte {
	var term uint64
	if inst := c.client.cfg.Replica.Instance(); inst != nil && c.ClusterID == c.client.cfg.Peers.Self.ClusterID() {
		term = inst.Raft.CurrentTerm()
	}
	return binary.AppendUvarint(b, term)
}

// cutTerm is the inverse of [Conn.appendCurrentTerm]. It returns zero values for a malformed payload.
func cutTerm(payload []byte) (term uint64, rest []byte) {
	term, size := binary.Uvarint(payload)
	if size <= 0 {
		return 0, nil
	}
	return term, payload[size:]
}
