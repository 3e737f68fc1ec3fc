package linearizability

import (
	"time"

	"github.com/sidelock/sidelock/api"
)

// lockState is the sequential model of one lock and its value.
type lockState struct {
	lease         string           // the holder's lease; empty if the lock is free
	token         increasingNumber // token of the current or most recent grant
	forceReleased bool             // the grant was force-released, but the lock is not free yet
	validUntil    time.Duration    // the lease cannot expire before this time
	lastExpiry    time.Duration    // the earliest time at which the most recent expiry can have happened

	data               string           // empty if there is no value
	version            increasingNumber // version of the most recent write or deletion
	deletedDuringGrant bool             // the value was deleted after the current grant started
}

// increasingNumber is a strictly increasing number, namely a token or a version. If a response does not report the new
// number, only a lower bound is known until a later response reveals the value.
type increasingNumber struct {
	n     uint64
	exact bool // if false, the number is greater than n
}

// advance records that the number has increased to a value that is not known yet.
func (num *increasingNumber) advance() { num.exact = false }

// observe reports whether n, a value seen in a response, is consistent with what is known about the number. If so,
// it records n as the exact value.
func (num *increasingNumber) observe(n uint64) bool {
	if !num.exact && n > num.n {
		num.n, num.exact = n, true
	}
	return num.exact && num.n == n
}

// successors returns every state that can follow op. It returns none if op is impossible in s.
func (s lockState) successors(op *Operation) []lockState {
	if op.latestEffectTime() < s.lastExpiry {
		return nil
	}
	candidates := []lockState{s}
	if s.lease != "" && op.latestEffectTime() >= s.validUntil {
		expired := s
		expired.lastExpiry = max(s.lastExpiry, s.validUntil)
		expired.clearHolder()
		candidates = append(candidates, expired)
	}
	var next []lockState
	if op.Response.OutcomeUnknown {
		next = append(next, s) // the request was lost or rejected
	}
	for _, candidate := range candidates {
		if candidate.apply(op) {
			next = append(next, candidate)
		}
	}
	return next
}

// apply applies op to s, and reports whether the model could have produced the operation's response. It treats an
// unknown outcome as a success. If it returns false, s must be discarded.
func (s *lockState) apply(op *Operation) bool {
	req, resp := &op.Request, op.Response
	if resp.OutcomeUnknown {
		resp = Response{OutcomeUnknown: true}
	}
	switch req.Kind {
	case Acquire:
		return s.acquire(req, &resp, op.Sent)
	case Renew:
		return s.renew(req, &resp, op.Sent)
	case Release:
		return s.release(req, &resp)
	case ForceRelease:
		return s.forceRelease(req, &resp)
	case GetHolder:
		return s.getHolder(&resp)
	case Get:
		return s.get(&resp)
	case Put, Delete:
		return s.write(req, &resp)
	}
	return false
}

func (s *lockState) clearHolder() {
	s.lease = ""
	s.forceReleased = false
	s.validUntil = 0
	s.deletedDuringGrant = false
}

// hasValidHolder reports whether the lock has a holder that may still renew it and write with its token.
func (s *lockState) hasValidHolder() bool { return s.lease != "" && !s.forceReleased }

// acquire applies an Acquire. The code lease_ended means that the lock was granted, but the result reached the sidecar
// so late that it repeated the acquire, and by then the lease had ended.
func (s *lockState) acquire(req *Request, resp *Response, sent time.Duration) bool {
	if resp.Code != "" && resp.Code != api.CodeLeaseEnded {
		return resp.Code == api.CodeLockHeld && s.lease != "" && s.token.observe(resp.Token)
	}
	if s.lease != "" {
		return false
	}
	s.lease = req.Lease
	s.deletedDuringGrant = false
	s.token.advance()
	if resp.OutcomeUnknown {
		// The client may have disconnected, in which case the sidecar releases the lock. The lease therefore gets no
		// guaranteed validity.
		return true
	}
	s.validUntil = sent + req.TTL
	return resp.Code == api.CodeLeaseEnded || s.token.observe(resp.Token)
}

func (s *lockState) renew(req *Request, resp *Response, sent time.Duration) bool {
	if !s.hasValidHolder() || s.lease != req.Lease {
		return resp.Code == api.CodeLeaseEnded
	}
	if resp.OutcomeUnknown {
		return true
	}
	s.validUntil = max(s.validUntil, sent+req.TTL)
	return resp.Code == "" && s.token.observe(resp.Token)
}

func (s *lockState) release(req *Request, resp *Response) bool {
	if s.lease != req.Lease {
		return resp.Code == "" || resp.Code == api.CodeLeaseEnded // a repeated release succeeds
	}
	s.clearHolder()
	return resp.Code == ""
}

func (s *lockState) forceRelease(req *Request, resp *Response) bool {
	if resp.Code != "" {
		return resp.Code == api.CodeStaleToken && (s.lease == "" || s.token != increasingNumber{req.Token, true})
	}
	if s.lease == "" || !s.token.observe(req.Token) {
		return false
	}
	s.forceReleased = true
	if req.Immediate {
		s.clearHolder()
	}
	return true
}

func (s *lockState) getHolder(resp *Response) bool {
	if !s.hasValidHolder() {
		return resp.Token == 0
	}
	return resp.Token != 0 && s.token.observe(resp.Token)
}

func (s *lockState) get(resp *Response) bool {
	if s.data == "" {
		return resp.Code == api.CodeNoValue
	}
	if resp.Code != "" || resp.Data != s.data || !s.version.observe(resp.Version) {
		return false
	}
	if s.lease == "" {
		return resp.Token == 0
	}
	return s.token.observe(resp.Token) && s.forceReleased == resp.ForceReleased
}

// write applies a Put or a Delete. The token is checked before the version.
func (s *lockState) write(req *Request, resp *Response) bool {
	if resp.Code == api.CodeStaleToken {
		return req.Token != 0 && (!s.hasValidHolder() || s.token != increasingNumber{req.Token, true})
	}
	if req.Token != 0 && (!s.hasValidHolder() || !s.token.observe(req.Token)) {
		return false
	}
	if req.Token == 0 && s.hasValidHolder() {
		return resp.Code == api.CodeTokenRequired
	}
	if resp.Code != "" {
		return resp.Code == api.CodeVersionMismatch && req.IfVersion != nil && *req.IfVersion != resp.Version &&
			s.hasVersion(resp.Version, req)
	}
	if req.IfVersion != nil && !s.hasVersion(*req.IfVersion, req) {
		return false
	}
	if req.Kind == Delete {
		if s.data != "" || req.Token != 0 { // a holder's deletion counts even if there was no value
			s.data = ""
			s.deletedDuringGrant = s.lease != ""
			s.version.advance()
		}
		return resp.Version == 0 || s.version.observe(resp.Version)
	}
	s.data = req.Data
	s.deletedDuringGrant = false
	s.version.advance()
	return resp.OutcomeUnknown || s.version.observe(resp.Version)
}

// hasVersion reports whether the stored value could have had the given version at the time when the server checked
// req.IfVersion.
func (s *lockState) hasVersion(version uint64, req *Request) bool {
	if s.data == "" {
		return s.missingValueHasVersion(version, req)
	}
	return s.version.observe(version)
}

// missingValueHasVersion is hasVersion for a lock without a value. A missing value normally has version 0.
// However, if the value was deleted during the current grant, the holder sees the version of that deletion.
func (s *lockState) missingValueHasVersion(version uint64, req *Request) bool {
	if req.Token != 0 && s.deletedDuringGrant {
		return version != 0 && s.version.observe(version)
	}
	return version == 0
}
