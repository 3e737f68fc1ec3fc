package linearizability

import (
	"time"

	"github.com/sidelock/sidelock/api"
)

// state is the sequential model of one lock and its value.
type state struct {
	lease      string        // the holder's lease; empty if the lock is free
	token      sequence      // token of the current or most recent grant
	forced     bool          // the grant was force-released, but the lock is not free yet
	validUntil time.Duration // the lease cannot expire before this time
	lastExpiry time.Duration // the earliest time at which the most recent expiry can have happened

	data               string   // empty if there is no value
	version            sequence // version of the most recent write or deletion
	deletedDuringGrant bool     // the value was deleted after the current grant began
}

// sequence is a strictly increasing number, namely a token or a version. After a request whose response
// did not report the new number, only a lower bound is known until a later response reveals it.
type sequence struct {
	n     uint64
	exact bool // if false, the number is greater than n
}

// advance moves on to a greater number that is not known yet.
func (s *sequence) advance() { s.exact = false }

// observe reports whether the number can be n. If it can, it is n from now on.
func (s *sequence) observe(n uint64) bool {
	if !s.exact && n > s.n {
		s.n, s.exact = n, true
	}
	return s.exact && s.n == n
}

// successors returns every state that can follow op. It returns none if op is impossible in s.
func (s state) successors(op *Operation) []state {
	if op.deadline() < s.lastExpiry {
		return nil
	}
	candidates := []state{s}
	if s.lease != "" && op.deadline() >= s.validUntil {
		expired := s
		expired.lastExpiry = max(s.lastExpiry, s.validUntil)
		expired.free()
		candidates = append(candidates, expired)
	}
	var next []state
	if op.Response.Unknown {
		next = append(next, s) // the request was lost or rejected
	}
	for _, candidate := range candidates {
		if candidate.apply(op) {
			next = append(next, candidate)
		}
	}
	return next
}

// apply updates s and reports whether the response is possible. It treats an unknown outcome as a success.
// If it returns false, s must be discarded.
func (s *state) apply(op *Operation) bool {
	req, resp := &op.Request, op.Response
	if resp.Unknown {
		resp = Response{Unknown: true}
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
	case Get:
		return s.get(&resp)
	case Put, Delete:
		return s.write(req, &resp)
	}
	return false
}

func (s *state) free() {
	s.lease, s.forced, s.validUntil, s.deletedDuringGrant = "", false, 0, false
}

// held reports whether the lock has a holder that may still renew it and write with its token.
func (s *state) held() bool { return s.lease != "" && !s.forced }

func (s *state) acquire(req *Request, resp *Response, sent time.Duration) bool {
	if resp.Code != "" {
		return resp.Code == api.CodeLockHeld && s.lease != "" && s.token.observe(resp.Token)
	}
	if s.lease != "" {
		return false
	}
	s.lease, s.deletedDuringGrant = req.Lease, false
	s.token.advance()
	if resp.Unknown {
		// The sidecar releases a grant whose client has disconnected, so this one can end at any time.
		return true
	}
	s.validUntil = sent + req.TTL
	return s.token.observe(resp.Token)
}

func (s *state) renew(req *Request, resp *Response, sent time.Duration) bool {
	if !s.held() || s.lease != req.Lease {
		return resp.Code == api.CodeLeaseEnded
	}
	if resp.Unknown {
		return true
	}
	s.validUntil = max(s.validUntil, sent+req.TTL)
	return resp.Code == "" && s.token.observe(resp.Token)
}

func (s *state) release(req *Request, resp *Response) bool {
	if s.lease != req.Lease {
		return resp.Code == "" || resp.Code == api.CodeLeaseEnded // a repeated release succeeds
	}
	s.free()
	return resp.Code == ""
}

func (s *state) forceRelease(req *Request, resp *Response) bool {
	if resp.Code != "" {
		return resp.Code == api.CodeStaleToken && (s.lease == "" || s.token != sequence{req.Token, true})
	}
	if s.lease == "" || !s.token.observe(req.Token) {
		return false
	}
	s.forced = true
	if req.Immediate {
		s.free()
	}
	return true
}

func (s *state) get(resp *Response) bool {
	if s.data == "" {
		return resp.Code == api.CodeNoValue
	}
	if resp.Code != "" || resp.Data != s.data || !s.version.observe(resp.Version) {
		return false
	}
	if s.lease == "" {
		return resp.Token == 0
	}
	return s.token.observe(resp.Token) && s.forced == resp.Forced
}

// write applies a Put or a Delete. The token is checked before the version.
func (s *state) write(req *Request, resp *Response) bool {
	if resp.Code == api.CodeStaleToken {
		return req.Token != 0 && (!s.held() || s.token != sequence{req.Token, true})
	}
	if req.Token != 0 && (!s.held() || !s.token.observe(req.Token)) {
		return false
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
			s.data, s.deletedDuringGrant = "", s.lease != ""
			s.version.advance()
		}
		return resp.Version == 0 || s.version.observe(resp.Version)
	}
	s.data, s.deletedDuringGrant = req.Data, false
	s.version.advance()
	return resp.Unknown || s.version.observe(resp.Version)
}

// hasVersion reports whether version can be the one that the condition of req was compared with.
func (s *state) hasVersion(version uint64, req *Request) bool {
	if s.data == "" {
		return s.missingValueHasVersion(version, req)
	}
	return s.version.observe(version)
}

// missingValueHasVersion is hasVersion for a lock without a value. A missing value has version 0, except for
// a holder during whose grant it was deleted: that holder sees the version of the deletion.
func (s *state) missingValueHasVersion(version uint64, req *Request) bool {
	if req.Token != 0 && s.deletedDuringGrant {
		return version != 0 && s.version.observe(version)
	}
	return version == 0
}
