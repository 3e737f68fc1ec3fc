package consul

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A Consul key is the name of a lock, and its value is that lock's value. A session that has acquired the key holds the
// lock.

// NormalizeKey returns the lock name or prefix that a key refers to. As in Consul, "/a" and "a" are the same key. Keys
// must be normalized before they are authorized.
func NormalizeKey(key string) string { return strings.TrimLeft(key, "/") }

// HandleKV handles all requests for a key or a key prefix.
func HandleKV(c *RequestContext) (*Response, error) {
	r, err := parseKVRequest(c.Request.Method, c.Request.URL.RawQuery)
	if err != nil {
		return nil, err
	}
	r.lockName = c.KVKey
	validate := lease.ValidateName
	if r.ByPrefix {
		validate = lease.ValidateNamePrefix
	}
	if f := validate(r.lockName); f != nil {
		return nil, invalidKeyError(f)
	}
	reads := c.Request.Method != http.MethodPut && c.Request.Method != http.MethodDelete
	switch {
	case r.ByPrefix && reads:
		return c.listKeys(&r)
	case r.ByPrefix && r.lockName == "" && strings.HasSuffix(c.Request.URL.Path, "//"): // "$PREFIX/" with an empty variable
		return nil, invalidRequest("the prefix consists only of slashes; to delete all keys, use /v1/kv/?recurse")
	case r.ByPrefix:
		return c.deleteKeysWithPrefix(&r)
	case reads:
		return c.handleGetKey(&r)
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
	return c.handlePutKey(&r)
}

// invalidKeyError rejects a key that is not a valid lock name.
func invalidKeyError(f *lease.ValidationError) error { return newError(f.Code, "key "+f.Detail) }

// Consul's lock and semaphore clients mark their keys with these Flags. Vault and `consul lock` use those clients too.
// The clients never read the value of a key that is not held, so a marked key's value can be deleted on release.
const (
	lockClientFlag      = 0x2ddccbc058a50c18
	semaphoreClientFlag = 0xe0f69a2baa414de0
)

// valueToWrite returns the value to store when the session acquires or releases a key, or nil if the value should stay
// unchanged.
//
// A client that uses a key only as a lock never deletes the key, so its value would leak. An empty body is therefore
// not stored. For the same reason, the values of Consul's lock and semaphore clients are ephemeral: they are deleted
// when the session stops holding the key.
func (s *Session) valueToWrite(r *kvRequest, body []byte) *lease.LockValueWrite {
	ephemeral := s.Behavior == behaviorDelete || r.Flags == lockClientFlag || r.Flags == semaphoreClientFlag
	if len(body) == 0 && !ephemeral {
		return nil
	}
	return &lease.LockValueWrite{Data: string(body), Flags: r.Flags, Ephemeral: ephemeral}
}

// acquireKey acquires a key for a session, and responds with true if the session now holds it. Repeating the request
// replaces the value.
//
// Unlike in the native API, the session keeps a lock that it was granted even if the caller disconnects. The client may
// later read the key, see that its session holds the lock, and proceed. However, if the command is still waiting for a
// Raft leader when the caller disconnects, it is abandoned. It could otherwise overwrite the value of a later request.
func (c *RequestContext) acquireKey(r *kvRequest) (*Response, error) {
	c.Request = c.Request.WithContext(locks.WithRetryableCancel(c.Request.Context()))
	session, err := c.authorizeSession(r.Acquire)
	if err != nil {
		return nil, err
	}
	if !session.active {
		return nil, errInvalidSession
	}
	grant := HolderInfo{Session: session.ID, LockDelay: session.EffectiveLockDelay(), Flags: r.Flags}
	acquire := c.newSessionLeaseCommand(lease.OpAcquire, &session.Session)
	acquire.Kind = lease.KindLock
	acquire.Name = r.lockName
	acquire.AcquireAttemptID = rand.Uint64()
	acquire.HolderLimit = 1
	acquire.ClaimValue = grant.Encode()
	acquire.SpecifiedFields = lease.FieldLease
	acquire.NewLockValue = session.valueToWrite(r, c.Body)
	acquire.ReclaimRevoked = true
	if session.Name != "" {
		acquire.Metadata = []lease.MetadataPair{{Key: "session", Value: session.Name}}
	}
	out, err := c.Do(c.Request.Context(), acquire)
	switch {
	case err == nil:
		return &Response{
			Index: IndexFromLogIndex(out.Index),
			Body:  grant.RemainingClientTTL(out.ValidFor) > 0,
		}, nil
	// The limit differs if the session's lease has acquired a shared lock through the native API.
	case out.Code == lease.LockHeld, out.Code == lease.LeaseMismatch && out.InvalidParam == "limit":
		return &Response{Index: IndexFromLogIndex(out.Index), Body: false}, nil
	case out.Code == lease.LeaseEnded:
		return nil, errInvalidSession
	case out.Code == lease.LeaseMismatch:
		return nil, invalidRequest("a session can hold at most %d locks; create another session", lease.MaxClaimsPerLease)
	}
	return nil, err
}

// errInvalidSession rejects an acquire with a session that no longer exists. Its text must contain "invalid session",
// because Consul clients match that phrase to decide that they need a new session.
var errInvalidSession = newError(lease.LeaseEnded,
	"invalid session: it has expired, was destroyed, or never existed; create a new one")

// releaseKey releases a key, and responds with false if the session does not hold it. Once a session has been reported
// as expired, it cannot release its keys. They stay unavailable for the whole lock-delay.
func (c *RequestContext) releaseKey(r *kvRequest) (*Response, error) {
	session, err := c.authorizeSession(r.Release)
	if err != nil {
		return nil, err
	}
	token := session.keyToken
	if !session.active || token == 0 {
		return &Response{Index: session.ModifyIndex, Body: false}, nil
	}
	var out locks.TimedResult
	var quotaErr error // the value exceeds the quota, but the key is still released
	if w := session.valueToWrite(r, c.Body); w != nil && !w.Ephemeral {
		store := c.newStoreValueCommand(r.lockName, w)
		store.Token = token
		if out, err = c.Do(c.Request.Context(), store); out.Code == lease.ValueQuotaExceeded {
			quotaErr, err = err, nil
		}
	}
	if err == nil {
		out, err = c.Do(c.Request.Context(), lease.Command{
			Op:    lease.OpRelease,
			Kind:  lease.KindLock,
			Name:  r.lockName,
			Lease: session.lease,
			Token: token,
		})
	}
	switch {
	case err == nil:
		return &Response{Index: IndexFromLogIndex(out.Index), Body: true}, quotaErr
	// changed since the session was read
	case out.Code == lease.NotHolder, out.Code == lease.StaleToken, out.Code == lease.LeaseEnded:
		return &Response{Index: IndexFromLogIndex(out.Index), Body: false}, nil
	}
	return nil, err
}

// newStoreValueCommand returns a command that writes a lock's value, or deletes it if w is nil.
func (c *RequestContext) newStoreValueCommand(lock string, w *lease.LockValueWrite) lease.Command {
	store := lease.Command{Op: lease.OpStoreLockValue, Name: lock, NewLockValue: w}
	store.APIKeyName, store.APIKeyQuota = c.APIKey.LeaseQuota()
	return store
}

// handlePutKey writes a value, regardless of who holds the key. With cas, it responds with false if the key has changed.
func (c *RequestContext) handlePutKey(r *kvRequest) (*Response, error) {
	result, err := c.writeKey(r.lockName, &lease.LockValueWrite{Data: string(c.Body), Flags: r.Flags}, r.CAS)
	if err != nil {
		return nil, err
	}
	return &Response{Index: IndexFromLogIndex(result.Index), Body: result.Code == lease.OK}, nil
}

// writeKey writes a value. If cas is not nil and does not match the key's ModifyIndex, nothing is written and the
// result has the code VersionMismatch.
//
// The state machine cannot compare ModifyIndex, because that index depends on this node's clock (see
// [keyState.expireSessionIfDue]). Instead, writeKey reads the key and compares the index itself. It then makes the
// write conditional on the lock not having changed since that read.
func (c *RequestContext) writeKey(lock string, w *lease.LockValueWrite, cas *uint64) (lease.Result, error) {
	for {
		store := c.newStoreValueCommand(lock, w)
		if cas != nil {
			s, err := c.readKey(c.Request.Context(), keyQuery(lock))
			if err != nil {
				return lease.Result{}, err
			}
			if !s.matchesCAS(cas) {
				return lease.Result{Code: lease.VersionMismatch, Index: s.lastChangeLogIndex}, nil
			}
			store.IfIndex = &s.lastChangeLogIndex
		}
		if out, err := c.Do(c.Request.Context(), store); out.Code != lease.VersionMismatch {
			return out.Result, err
		}
		// The lock changed after the read. The change may not have affected the key's ModifyIndex, so compare again.
	}
}

// deleteKey revokes a key from its holder and deletes its value in one command. With cas, it responds with false if
// the key has changed.
func (c *RequestContext) deleteKey(r *kvRequest) (*Response, error) {
	for {
		s, err := c.readKey(c.Request.Context(), keyQuery(r.lockName))
		if err != nil {
			return nil, err
		}
		if !s.exists() || !s.matchesCAS(r.CAS) {
			return &Response{Index: s.modifyIndex, Body: !s.exists()}, nil
		}
		remove, err := c.newDeleteKeyCommand(r.lockName, &s)
		if err != nil {
			return nil, err
		}
		if r.CAS != nil {
			remove.IfIndex = &s.lastChangeLogIndex
		}
		switch out, err := c.Do(c.Request.Context(), remove); {
		case err == nil:
			return &Response{Index: IndexFromLogIndex(out.Index), Body: true}, nil
		case out.Code != lease.VersionMismatch && out.Code != lease.StaleToken:
			return nil, err
		}
		// The key changed after the read, so try again.
	}
}

// newDeleteKeyCommand returns the command that deletes a key in state s.
//
// Deleting a held key force-releases its lock. Only an administrator, or a caller that may use the holder's session, is
// allowed to do that. The holder may not notice the deletion right away, so the lock stays unavailable until the
// holder's lease would have expired. If the session's effective lock-delay is zero, the lock is freed immediately.
func (c *RequestContext) newDeleteKeyCommand(lock string, s *keyState) (lease.Command, error) {
	if !s.held {
		remove := c.newStoreValueCommand(lock, nil)
		remove.IfVersion = &s.storedValue.Version // a session may have acquired the key since, with a new value
		return remove, nil
	}
	force := lease.Command{
		Op:              lease.OpForceRelease,
		Kind:            lease.KindLock,
		Name:            lock,
		Token:           s.fencingToken,
		Message:         "its key was deleted through Consul's API",
		FreeImmediately: s.holder.LockDelay == 0,
		DeleteLockValue: c.APIKey.HasAnyVerb(keys.Write), // the admin verb alone allows no writes
	}
	if !c.APIKey.HasAnyVerb(keys.Admin) {
		if _, err := c.authorizeSession(s.holder.Session); err != nil {
			return force, err
		}
		force.Lease, _ = leaseIDForSession(s.holder.Session)
	}
	return force, nil
}

func keyQuery(lock string) lease.Query {
	return lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: lock, WithLockValues: true}
}

// handleGetKey returns a key. With an index parameter, it blocks until the key changes.
func (c *RequestContext) handleGetKey(r *kvRequest) (*Response, error) {
	s, err := c.readKeyBlocking(r)
	if err != nil {
		return nil, err
	}
	resp := &Response{Index: s.modifyIndex}
	if s.exists() {
		entry := s.toKeyEntry(c.KVKey)
		if resp.Body = []KeyEntry{entry}; r.Raw {
			resp.Body = RawBody(entry.Value)
		}
	}
	return resp, nil
}

const (
	// DefaultBlockingWait is how long a blocking query waits if it does not specify a time, as in Consul.
	DefaultBlockingWait = 5 * time.Minute
	// MaxBlockingWait caps the wait of a blocking query, as in Consul.
	MaxBlockingWait = 10 * time.Minute
)

// kvRequest holds the parameters of a KV request. The HTTP method determines which fields apply.
type kvRequest struct {
	blockingOptions         // GET
	Acquire         string  // PUT: a session ID
	Release         string  // PUT: a session ID
	Flags           uint64  // PUT
	CAS             *uint64 // PUT, DELETE: the required ModifyIndex; 0 means that the key must not exist
	ByPrefix        bool    // GET, DELETE: all keys with the given prefix
	KeysOnly        bool    // GET with List: omit the values
	Separator       string  // with KeysOnly: truncate keys after the first separator that follows the prefix
	Raw             bool    // GET: only the value

	lockName string // the key, which is the name of a lock; with ByPrefix, the start of such names
}

// parseKVRequest parses the query string of a KV request. Like Consul, it ignores unknown parameters.
func parseKVRequest(method, query string) (kvRequest, error) {
	var r kvRequest
	values, err := url.ParseQuery(query)
	if err != nil {
		return r, errBadQueryString
	}
	r.Acquire = values.Get("acquire")
	r.Release = values.Get("release")
	r.Separator = values.Get("separator")
	r.KeysOnly = values.Has("keys") && method != http.MethodDelete
	r.Raw = values.Has("raw")
	r.ByPrefix = (values.Has("recurse") || r.KeysOnly) && method != http.MethodPut
	if r.blockingOptions, err = parseBlockingOptions(values); err != nil {
		return r, err
	}
	if r.Flags, err = parseUintParam(values, "flags"); err != nil {
		return r, err
	}
	cas, err := parseUintParam(values, "cas")
	if err != nil {
		return r, err
	}
	if values.Has("cas") {
		r.CAS = &cas
	}
	if method == http.MethodPut || method == http.MethodDelete {
		return r, validateWriteCondition(method, values)
	}
	return r, nil
}

// validateWriteCondition rejects a PUT or DELETE with a condition that would not be evaluated.
func validateWriteCondition(method string, values url.Values) error {
	conditions := slices.Concat(values["acquire"], values["release"], values["cas"])
	switch {
	case len(conditions) == 0:
		return nil
	case len(conditions) > 1:
		return invalidRequest("acquire, release and cas are mutually exclusive and cannot be repeated")
	case method == http.MethodDelete && !values.Has("cas"):
		return invalidRequest("acquire and release require PUT; use cas to make a DELETE conditional")
	case method == http.MethodDelete && values.Has("recurse"):
		return invalidRequest("recurse and cas are mutually exclusive; delete each key with its own cas")
	case conditions[0] == "" && values.Has("cas"):
		return invalidRequest("cas requires an index")
	case conditions[0] == "":
		return invalidRequest("acquire and release require a session ID")
	}
	return nil
}

var errBadQueryString = invalidRequest("invalid escaping in query string")

func parseUintParam(values url.Values, name string) (uint64, error) {
	n, err := strconv.ParseUint(cmp.Or(values.Get(name), "0"), 10, 64)
	if err != nil {
		return 0, invalidRequest("%s must be an integer from 0 to 2^64-1", name)
	}
	return n, nil
}

// blockingOptions holds the parameters of a blocking query.
type blockingOptions struct {
	Index uint64        // block until the index differs from this; 0 means do not block
	Wait  time.Duration // maximum time to block
}

func parseBlockingOptions(values url.Values) (w blockingOptions, err error) {
	if w.Index, err = parseUintParam(values, "index"); err != nil {
		return w, err
	}
	if text := values.Get("wait"); text != "" {
		if w.Wait, err = time.ParseDuration(text); err != nil || w.Wait < 0 {
			return w, invalidRequest("wait must be a duration such as 15s")
		}
	}
	if w.Wait = min(w.Wait, MaxBlockingWait); w.Wait == 0 { // as in Consul
		w.Wait = DefaultBlockingWait
	}
	return w, nil
}

// APIKeyFromRequest returns the request's API key, or "" if there is none. Consul clients send it in the
// X-Consul-Token header, as a bearer token, or in the "token" query parameter.
func APIKeyFromRequest(r *http.Request) string {
	if token := r.Header.Get("X-Consul-Token"); token != "" {
		return token
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") && token != "" {
		return strings.TrimSpace(token)
	}
	return r.URL.Query().Get("token")
}

// KeyEntry is the JSON representation of a key in Consul's API.
type KeyEntry struct {
	LockIndex   uint64 // the fencing token
	Key         string
	Flags       uint64
	Value       []byte
	Session     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// HolderInfo identifies the Consul session that holds a lock, and records the lock-delay and flags of the key. It is
// stored in the value field of the lease's claim on the lock. The native API exposes that field only for elections, so
// native clients can neither read nor forge a HolderInfo.
type HolderInfo struct {
	Session   string
	LockDelay time.Duration // see Session.EffectiveLockDelay
	Flags     uint64        // used if the key has no value
}

// Encode returns the session ID, lock-delay and flags as printable text that parseHolderInfo can parse.
func (h *HolderInfo) Encode() string {
	return fmt.Sprintf("%s %d %d", h.Session, h.LockDelay.Milliseconds(), h.Flags)
}

// parseHolderInfo parses the output of Encode. ok is false if the lock is held by a client of the native API.
func parseHolderInfo(text string) (g HolderInfo, ok bool) {
	var delayMillis int64
	_, err := fmt.Sscanf(text, "%s %d %d", &g.Session, &delayMillis, &g.Flags)
	g.LockDelay = time.Duration(delayMillis) * time.Millisecond
	return g, err == nil
}

// RemainingClientTTL returns how much longer Consul clients see the key as held. remaining is the time until the
// holder's lease expires.
func (h *HolderInfo) RemainingClientTTL(remaining time.Duration) time.Duration {
	return remainingClientTTL(remaining, h.LockDelay)
}
