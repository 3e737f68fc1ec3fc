package peer

import (
	"context"
	"errors"
	"os"
	"time"
)

// DialStatus describes what is wrong with the process that accepts connections at a peer's address. The zero value
// means that no problem is known or that no process listens there.
type DialStatus struct {
	Unresponsive bool   // it does not respond because it is paused or hung
	Rejection    string // why the handshake was rejected, and what to do
	Issuer       string // its certificate's issuer, if that secret or CA is unknown here

	OtherCluster bool // the rejection is because it belongs to another cluster
	fromProbe    bool // the rejected connection was a probe
}

// unresponsiveTimeout is how long a process must fail to respond on a new connection before it counts as
// unresponsive.
const unresponsiveTimeout = 500 * time.Millisecond

// DialStatus returns the problem, if any, that this node found when it last dialed addr.
func (p *Mux) DialStatus(addr string) DialStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dialStatuses[addr]
}

// clearDialStatus records that no process listens at addr.
func (p *Mux) clearDialStatus(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.dialStatuses, addr)
}

// setDialStatus records the result of dialing addr with kind k. A node that rejects other kinds still accepts probes,
// so a successful probe does not clear such a rejection.
func (p *Mux) setDialStatus(addr string, k Kind, f DialStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f == (DialStatus{}) {
		if old := p.dialStatuses[addr]; k != KindProbe || old.Rejection == "" || old.fromProbe {
			delete(p.dialStatuses, addr)
		}
		return
	}
	f.fromProbe = k == KindProbe
	if len(p.dialStatuses) >= MaxRegistrySize {
		clear(p.dialStatuses)
	}
	p.dialStatuses[addr] = f
}

// classifyHandshake converts the result of a handshake to a DialStatus. It returns false if the result is
// inconclusive because the caller gave up too early.
func classifyHandshake(err error, elapsed time.Duration) (DialStatus, bool) {
	helloErr, isHelloErr := errors.AsType[*HelloError](err)
	switch {
	case isHelloErr && helloErr.Code.isTemporary():
		return DialStatus{}, true
	case isHelloErr:
		return DialStatus{Rejection: err.Error(), OtherCluster: helloErr.Code == CodeForeignCluster}, true
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return DialStatus{Unresponsive: true}, elapsed >= unresponsiveTimeout
	case err == nil, errors.Is(err, ErrClosed), isDisconnect(err): // it may be shutting down
		return DialStatus{}, true
	}
	status := DialStatus{Rejection: err.Error()}
	if verifyErr, ok := errors.AsType[VerifyError](err); ok {
		status.Issuer = verifyErr.UnknownIssuer()
	}
	return status, true
}
