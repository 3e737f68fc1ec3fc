package consul

import (
	"math/rand/v2"
	"net/http"
	"strings"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A Consul key maps to a lock and that lock's value. A session that has acquired the key holds the lock.

// HandleKV handles all requests for a key or a key prefix.
func HandleKV(c *RequestContext) (*Response, error) {
	r, err := parseKeyRequest(c.Request.Method, c.Request.URL.RawQuery)
	if err != nil {
		return nil, err
	}
	var valid bool
	if r.lock, valid = LockName(c.Key); r.List {
		valid = !strings.Contains(c.Key, ":") // a prefix need not be a valid name
	}
	reads := c.Request.Method != http.MethodPut && c.Request.Method != http.MethodDelete
	switch {
	case !valid && reads: // Traefik reads such a key to check that the store responds
		return c.awaitMissingKey(r.blockingOptions)
	case !valid:
		return nil, errInvalidKey
	case r.List && reads:
		return c.listKeys(&r)
	case r.List:
		return c.deleteKeys(&r)
	case reads:
		return c.getKey(&r)
	case c.Request.Method == http.MethodDelete:
		return c.deleteKey(&r)
	}
	if f := lease.ValidateLockValue(string(c.Body)); f != nil {
		return nil, newError(f.Code, f.Detail)
	}
	switch {
	case r.Acquire != "":
		return c.acquireKey(&r)
	case r.Release != "":
		return c.releaseKey(&r)
	}
	return c.putKey(&r)
}

// errInvalidKey rejects a write to a key that does not map to a valid lock name.
var errInvalidKey = newError(lease.InvalidName,
	"key must be a letter or digit followed by up to 127 characters from A-Z a-z 0-9 . _ - /")

// These flags mark the keys of Consul's own lock and semaphore clients, which Vault and consul lock also use. Those
// clients never read the value of a key that is not held.
const (
	lockFlag      = 0x2ddccbc058a50c18
	semaphoreFlag = 0xe0f69a2baa414de0
)

// valueToWrite returns the value that the session writes along with a key, or nil if the value should stay unchanged.
// A client that only locks must not leave a value behind, because nothing would ever delete it.
func (s *Session) valueToWrite(r *keyRequest, body []byte) *lease.Write {
	ephemeral := s.Behavior == behaviorDelete || r.Flags == lockFlag || r.Flags == semaphoreFlag
	if len(body) == 0 && !ephemeral {
		return nil
	}
	return &lease.Write{Data: string(body), Flags: r.Flags, Ephemeral: ephemeral}
}

// acquireKey responds with true if the session now holds the key. Repeating the request replaces the value.
//
// Unlike the native API, it does not withdraw a grant whose caller has disconnected: the session still holds the key,
// and its client may observe that and proceed. However, a command that is still waiting for a Raft leader is
// abandoned, because it could otherwise overwrite the value of a later request.
func (c *RequestContext) acquireKey(r *keyRequest) (*Response, error) {
	c.Request = c.Request.WithContext(locks.WithRetryableCancel(c.Request.Context()))
	session, err := c.authorizeSession(r.Acquire)
	if err != nil {
		return nil, err
	}
	if !session.alive {
		return nil, errInvalidSession
	}
	grant := Grant{Session: session.ID, LockDelay: session.EffectiveLockDelay(), Flags: r.Flags}
	acquire := c.leaseCommand(lease.OpAcquire, &session.Session)
	acquire.Space, acquire.Name, acquire.Attempt = lease.Locks, r.lock, rand.Uint64()
	acquire.Limit, acquire.Value, acquire.Fields = 1, grant.Encode(), lease.FieldLease
	acquire.Write, acquire.Reclaim = session.valueToWrite(r, c.Body), true
	if session.Name != "" {
		acquire.Metadata = []lease.Pair{{Key: "session", Value: session.Name}}
	}
	out, err := c.Do(c.Request.Context(), acquire)
	switch {
	case err == nil:
		return &Response{Index: Index(out.Index), Body: grant.VisibleFor(out.ValidFor) > 0}, nil
	case out.Code == lease.LockHeld:
		return &Response{Index: Index(out.Index), Body: false}, nil
	case out.Code == lease.LeaseEnded:
		return nil, errInvalidSession
	case out.Code == lease.LeaseMismatch:
		return nil, invalidRequest("a session can hold at most %d locks; create another session", lease.MaxClaims)
	}
	return nil, err
}

// errInvalidSession contains the phrase by which clients recognize that they need a new session.
var errInvalidSession = newError(lease.LeaseEnded,
	"invalid session: it has expired, was destroyed, or never existed; create a new one")

// releaseKey responds with false if the session does not hold the key. It releases the key only if the session is
// alive; the lock-delay of an expired session continues.
func (c *RequestContext) releaseKey(r *keyRequest) (*Response, error) {
	session, err := c.authorizeSession(r.Release)
	if err != nil {
		return nil, err
	}
	token := session.tokenFor(r.lock)
	if token == 0 {
		return &Response{Index: session.ModifyIndex, Body: false}, nil
	}
	var out locks.TimedResult
	var quotaErr error // the value exceeds the quota, but the key is still released
	if w := session.valueToWrite(r, c.Body); w != nil && !w.Ephemeral {
		store := c.storeCommand(r.lock, w)
		store.Token = token
		if out, err = c.Do(c.Request.Context(), store); out.Code == lease.ValueQuotaExceeded {
			quotaErr, err = err, nil
		}
	}
	if err == nil {
		out, err = c.Do(c.Request.Context(), lease.Command{Op: lease.OpRelease, Space: lease.Locks,
			Name: r.lock, Lease: session.lease, Token: token})
	}
	switch {
	case err == nil:
		return &Response{Index: Index(out.Index), Body: true}, quotaErr
	case out.Code == lease.NotHolder, out.Code == lease.StaleToken, out.Code == lease.LeaseEnded: // changed since the session was read
		return &Response{Index: Index(out.Index), Body: false}, nil
	}
	return nil, err
}

// storeCommand returns a command that writes a lock's value, or deletes it if w is nil.
func (c *RequestContext) storeCommand(lock string, w *lease.Write) lease.Command {
	store := lease.Command{Op: lease.OpStore, Name: lock, Write: w}
	store.KeyName, store.Quota = c.APIKey.Quota()
	return store
}

// putKey writes a value, regardless of who holds the key. With cas, it responds with false if the key has changed.
func (c *RequestContext) putKey(r *keyRequest) (*Response, error) {
	result, err := c.writeKey(r.lock, &lease.Write{Data: string(c.Body), Flags: r.Flags}, r.CAS)
	if err != nil {
		return nil, err
	}
	return &Response{Index: Index(result.Index), Body: result.Code == lease.OK}, nil
}

// writeKey writes a value. If cas is not nil and is not the key's ModifyIndex, the code of the result is
// ValueChanged.
//
// ModifyIndex depends on this node's clock (see [keyState.expire]), so the state machine cannot compare it.
// writeKey compares it after a read, and makes the write conditional on the lock not having changed since.
func (c *RequestContext) writeKey(lock string, w *lease.Write, cas *uint64) (lease.Result, error) {
	for {
		store := c.storeCommand(lock, w)
		if cas != nil {
			s, err := c.readKey(c.Request.Context(), keyQuery(lock))
			if err != nil {
				return lease.Result{}, err
			}
			if !s.matchesCAS(cas) {
				return lease.Result{Code: lease.VersionMismatch, Index: s.logIndex}, nil
			}
			store.IfIndex = &s.logIndex
		}
		if out, err := c.Do(c.Request.Context(), store); out.Code != lease.VersionMismatch {
			return out.Result, err
		}
		// The lock changed after the read, possibly in a manner that Consul clients cannot see, so try again.
	}
}

// deleteKey revokes a key from its holder and deletes its value in one command. With cas, it responds with false if
// the key has changed.
func (c *RequestContext) deleteKey(r *keyRequest) (*Response, error) {
	for {
		s, err := c.readKey(c.Request.Context(), keyQuery(r.lock))
		if err != nil {
			return nil, err
		}
		if !s.exists() || !s.matchesCAS(r.CAS) {
			return &Response{Index: s.index, Body: !s.exists()}, nil
		}
		remove, err := c.deleteCommand(r.lock, &s)
		if err != nil {
			return nil, err
		}
		if r.CAS != nil {
			remove.IfIndex = &s.logIndex
		}
		switch out, err := c.Do(c.Request.Context(), remove); {
		case err == nil:
			return &Response{Index: Index(out.Index), Body: true}, nil
		case out.Code != lease.VersionMismatch && out.Code != lease.StaleToken:
			return nil, err
		}
		// The key changed after the read, so try again.
	}
}

// deleteCommand returns the command that deletes a key in state s.
//
// The holder may not know about the deletion yet, so the lock stays unavailable to other sessions until the lease
// would have expired, unless the session is ephemeral. Only an administrator, or a caller that may use the holder's
// session, can delete a held key.
func (c *RequestContext) deleteCommand(lock string, s *keyState) (lease.Command, error) {
	if !s.held {
		remove := c.storeCommand(lock, nil)
		remove.IfVersion = &s.stored.Version // a session may have acquired the key since, with a new value
		return remove, nil
	}
	force := lease.Command{Op: lease.OpForceRelease, Space: lease.Locks, Name: lock, Token: s.token,
		Message: "its key was deleted through Consul's API", Immediate: s.grant.LockDelay == 0,
		DeleteValue: c.APIKey.HasAnyVerb(keys.Write)} // the admin verb alone allows no writes
	if !c.APIKey.HasAnyVerb(keys.Admin) {
		if _, err := c.authorizeSession(s.grant.Session); err != nil {
			return force, err
		}
		force.Lease, _ = leaseID(s.grant.Session)
	}
	return force, nil
}

func keyQuery(lock string) lease.Query {
	return lease.Query{Kind: lease.QueryResource, Space: lease.Locks, Name: lock, Values: true}
}

// getKey returns a key. With an index parameter, it blocks until the key changes.
func (c *RequestContext) getKey(r *keyRequest) (*Response, error) {
	s, err := c.awaitKey(r)
	if err != nil {
		return nil, err
	}
	resp := &Response{Index: s.index}
	if s.exists() {
		entry := s.entry(c.Key)
		if resp.Body = []KeyEntry{entry}; r.Raw {
			resp.Body = Raw(entry.Value)
		}
	}
	return resp, nil
}
