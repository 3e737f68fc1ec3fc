package lease

import (
	"cmp"

	"github.com/sidelock/sidelock/lease/internal/wire"
)

// ForceRelease revokes a grant at the request of an administrator.
type ForceRelease struct {
	Header
	Scope
	Kind            ResourceKind
	Name            string
	Token           Token  // fencing token of the grant
	Message         string // explanation for the history and, while the revoked claim remains, the former holder
	FreeImmediately bool   // do not wait for the former holder, which is unsafe
}

// Op implements [Command].
func (*ForceRelease) Op() Op { return OpForceRelease }

func (c *ForceRelease) fields(w *wire.Codec) {
	wire.Struct(w, 1, func() { c.Scope.fields(w) })
	wire.Uint(w, 2, &c.Kind)
	wire.String(w, 3, &c.Name)
	wire.Uint(w, 4, &c.Token)
	wire.String(w, 5, &c.Message)
	wire.Bool(w, 6, &c.FreeImmediately)
}

func (c *ForceRelease) validate() *ValidationError {
	return cmp.Or(validateResourceKind(c.Kind), ValidateName(c.Name),
		messageRule.validate(c.Message, isControlFreeUTF8))
}

// forceRelease revokes the grant with the given token, so that further renewals by its holder are rejected.
//
// The former holder may still believe that it holds the resource. The resource therefore becomes free only when that
// holder releases it or its old deadline passes, unless c.FreeImmediately is set. That option applies only to the named
// resource, and not to the others of the lease.
func (s *commandExecutor) forceRelease(c *ForceRelease) Result {
	cl := s.holderByToken(resourceKey{c.Kind, c.Name}, c.Token)
	if cl.id == 0 {
		return Result{Code: StaleToken, Rejection: Rejection{InvalidParam: "token"}}
	}
	released := s.claimsRevokedWith(&cl)
	if !c.mayRelease(released) {
		return Result{Code: Forbidden}
	}
	until := cl.expiresAt
	if cl.endReason == NotEnded {
		r, _ := s.leases.Get(cl.lease)
		until = cl.effectiveDeadline(&r)
		s.revokeGrant(r, cl, ReasonForceReleased, c.Message)
	}
	if c.FreeImmediately {
		until = 0
		s.freeImmediately(&cl)
	}
	return Result{
		Owner:         cl.owner,
		Token:         cl.token,
		ReleaseResult: ReleaseResult{MaxTimeUntilFree: max(0, until.Sub(s.clock)), ReleasedClaims: released},
	}
}

// freeImmediately frees one revoked claim. Any siblings remember its name, by which the holder may still release them.
func (s *commandExecutor) freeImmediately(cl *claim) {
	s.freeRevokedClaim(cl.id)
	if !cl.multiLock {
		return
	}
	for _, sibling := range s.revokedSiblingClaims(cl) {
		sibling.freedSiblings = sibling.freedSiblings.with(cl.key().hash())
		s.claims.Set(sibling.id, sibling)
	}
}
