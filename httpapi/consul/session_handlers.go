package consul

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// CreateSession creates a session.
func CreateSession(c *RequestContext) (*Response, error) {
	s, err := parseSession(c.Body)
	if err != nil {
		return nil, err
	}
	s.ID, s.Node = newSessionID(), cmp.Or(s.Node, c.Status().Name)
	create := c.leaseCommand(lease.OpCreateLease, &s)
	create.Metadata, create.LockDelay = s.Metadata(c.APIKey), s.EffectiveLockDelay()
	for _, f := range []*lease.ValidationError{
		lease.ValidateOwner(create.Owner), lease.ValidateMetadata([]lease.Pair{{Key: "name", Value: s.Name}}),
		lease.ValidateMetadata(create.Metadata), lease.ValidateTTL(create.TTL),
	} {
		if f != nil {
			return nil, newError(f.Code, f.Detail)
		}
	}
	out, err := c.Do(c.Request.Context(), create)
	if err != nil {
		return nil, err
	}
	return &Response{Index: Index(out.Index), Body: map[string]string{"ID": s.ID}}, nil
}

// leaseCommand returns a command that creates or uses a session's lease.
func (c *RequestContext) leaseCommand(op lease.Op, s *Session) lease.Command {
	command := lease.Command{Op: op, Owner: s.Node, TTL: s.LeaseTTL()}
	command.Lease, _ = leaseID(s.ID)
	command.KeyName, command.Quota = c.APIKey.Quota()
	return command
}

// RenewSession renews a session. It does not revive a session that has expired for its client, even though the lease
// still exists, because the client may already have been notified.
func RenewSession(c *RequestContext) (*Response, error) {
	found, err := c.authorizeSession(c.Session)
	if err != nil {
		return nil, err
	}
	if !found.alive {
		return nil, errNoSession
	}
	out, err := c.Do(c.Request.Context(), lease.Command{Op: lease.OpRenewLease, Lease: found.lease})
	switch {
	case out.Code == lease.LeaseEnded:
		return nil, errNoSession
	case err != nil:
		return nil, err
	}
	return &Response{Index: Index(out.Index), Body: []Session{found.Session}}, nil
}

var errNoSession = newError(api.CodeNotFound, "session has expired, was destroyed, or never existed")

// GetSession returns a session. With an index parameter, it blocks until the session is invalidated.
func GetSession(c *RequestContext) (*Response, error) {
	values, err := url.ParseQuery(c.Request.URL.RawQuery)
	if err != nil {
		return nil, errBadQueryString
	}
	w, err := parseBlockingOptions(values)
	if err != nil {
		return nil, err
	}
	found, err := c.awaitSession(w)
	if err != nil {
		return nil, err
	}
	list := []Session{}
	if found.alive {
		list = append(list, found.Session)
	}
	return &Response{Index: found.ModifyIndex, Body: list}, nil
}

// DestroySession invalidates a session. Consul keeps the session's keys unavailable for the lock-delay, because the
// holder may not know yet. Here they stay unavailable until the lease would have expired.
//
// A single command both invalidates the session and starts the lock-delay. With two commands, a lock acquired in
// between would become available immediately. For the same reason, a session that has already expired for its client
// is left to run out.
func DestroySession(c *RequestContext) (*Response, error) {
	found, err := c.authorizeSession(c.Session)
	if err != nil {
		return nil, err
	}
	if !found.alive {
		return &Response{Index: found.ModifyIndex, Body: true}, nil
	}
	revoke := lease.Command{Op: lease.OpRevokeLease, Lease: found.lease}
	if !found.noLockDelay() {
		revoke.Force, revoke.Message = true, "its Consul session was destroyed"
	}
	if out, err := c.Do(c.Request.Context(), revoke); err != nil && out.Code != lease.LeaseEnded {
		return nil, err
	}
	return &Response{Index: found.ModifyIndex, Body: true}, nil
}

// sessionState is a session as read from the replicated state.
type sessionState struct {
	Session
	lease     lease.ID
	claims    []lease.Claim // locks that it holds
	expiresAt time.Duration // boot time at which it expires for its client
	alive     bool          // from the client's point of view
	creator   sessionCreator
}

// The indexes of a session. A session never changes until it is invalidated, so a client that waits for a different
// index is waiting for the invalidation.
const (
	aliveIndex       = 1
	invalidatedIndex = 2
)

// expireIfDue marks the session as expired for its client if expiresAt has passed.
func (s *sessionState) expireIfDue(now time.Duration) {
	if s.alive = s.expiresAt > now; !s.alive {
		s.ModifyIndex = invalidatedIndex
	}
}

// tokenFor returns the fencing token with which the session holds the named lock, or 0 if it does not hold it.
func (s *sessionState) tokenFor(name string) lease.Token {
	for _, p := range s.claims {
		if s.alive && p.Name == name {
			return p.Token
		}
	}
	return 0
}

// authorizeSession looks up a session that the request is about to modify or lock with. It rejects a session that
// belongs to another API key, because session IDs are not secret: anyone who may read one of the session's locks can
// see its ID.
func (c *RequestContext) authorizeSession(session string) (sessionState, error) {
	found, err := c.findSession(c.Request.Context(), session)
	if err == nil && !found.creator.allows(c.APIKey) {
		err = newError(api.CodeForbidden,
			"session was created by another API key; create a new one with the key "+c.APIKey.Name)
	}
	return found, err
}

// findSession looks up a session. An unknown or expired session is returned with alive set to false.
func (c *RequestContext) findSession(ctx context.Context, session string) (found sessionState, err error) {
	found.ModifyIndex = invalidatedIndex
	id, ok := leaseID(session)
	if !ok {
		return found, nil
	}
	query := lease.Query{Kind: lease.QueryLease, Lease: id}
	result, info, err := c.Query(ctx, query, locks.Linearizable)
	if in := result.Lease; in != nil && in.Code == lease.OK {
		found = sessionState{lease: id, claims: in.Claims}
		found.Session, found.creator = sessionFromMetadata(in.Metadata)
		found.CreateIndex, found.ModifyIndex = aliveIndex, aliveIndex
		found.expiresAt = info.SentAt + visibleFor(in.Remaining, found.EffectiveLockDelay())
		found.expireIfDue(c.Boot())
	}
	return found, err
}
