package consul

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// keyRequest holds the parameters of a KV request. The HTTP method determines which fields apply.
type keyRequest struct {
	blockingOptions         // GET
	Acquire         string  // PUT: a session ID
	Release         string  // PUT: a session ID
	Flags           uint64  // PUT
	CAS             *uint64 // PUT, DELETE: the required ModifyIndex; 0 means that the key must not exist
	List            bool    // GET, DELETE: all keys with the given prefix
	KeysOnly        bool    // GET with List: omit the values
	Separator       string  // with KeysOnly: truncate keys after the first separator that follows the prefix
	Raw             bool    // GET: only the value

	lock string // name of the lock that the key maps to
}

// parseKeyRequest parses the query string of a KV request. Like Consul, it ignores unknown parameters.
func parseKeyRequest(method, query string) (keyRequest, error) {
	var r keyRequest
	values, err := url.ParseQuery(query)
	if err != nil {
		return r, errBadQueryString
	}
	r.Acquire, r.Release, r.Separator = values.Get("acquire"), values.Get("release"), values.Get("separator")
	r.KeysOnly, r.Raw = values.Has("keys") && method != http.MethodDelete, values.Has("raw")
	r.List = (values.Has("recurse") || r.KeysOnly) && method != http.MethodPut
	if r.blockingOptions, err = parseBlockingOptions(values); err != nil {
		return r, err
	}
	if r.Flags, err = parseNumber(values, "flags"); err != nil {
		return r, err
	}
	cas, err := parseNumber(values, "cas")
	if err != nil {
		return r, err
	}
	if values.Has("cas") {
		r.CAS = &cas
	}
	if method != http.MethodPut || !values.Has("acquire") && !values.Has("release") {
		return r, nil
	}
	switch {
	case values.Has("cas"), r.Acquire != "" && r.Release != "":
		return r, invalidRequest("acquire, release and cas are mutually exclusive")
	case r.Acquire == "" && r.Release == "":
		return r, invalidRequest("acquire and release require a session ID")
	}
	return r, nil
}

var errBadQueryString = invalidRequest("invalid escaping in query string")

func parseNumber(values url.Values, name string) (uint64, error) {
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
	if w.Index, err = parseNumber(values, "index"); err != nil {
		return w, err
	}
	if text := values.Get("wait"); text != "" {
		if w.Wait, err = time.ParseDuration(text); err != nil || w.Wait < 0 {
			return w, invalidRequest("wait must be a duration such as 15s")
		}
	}
	if w.Wait = min(w.Wait, MaxWait); w.Wait == 0 { // as in Consul
		w.Wait = DefaultWait
	}
	return w, nil
}

// LockName maps a key to a lock name by replacing each slash with a colon. ok is false if the key does not map to a
// valid lock name.
func LockName(key string) (name string, ok bool) {
	name = strings.ReplaceAll(key, "/", ":")
	return name, !strings.Contains(key, ":") && lease.ValidateName(name) == nil
}

// APIKeyFromRequest returns the request's API key, which Consul clients send in one of three forms, or "" if there is
// none.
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

// Grant is the Consul-specific data of a session's claim on a lock. It is stored as the claim's value, which clients
// of the native API can neither set nor read on a lock.
type Grant struct {
	Session   string
	LockDelay time.Duration // see Session.EffectiveLockDelay
	Flags     uint64        // used if the key has no value
}

// Encode returns the grant as printable text.
func (g *Grant) Encode() string {
	return fmt.Sprintf("%s %d %d", g.Session, g.LockDelay.Milliseconds(), g.Flags)
}

// parseGrant parses the output of Encode. ok is false if the lock is held by a client of the native API.
func parseGrant(text string) (g Grant, ok bool) {
	var closed int64
	_, err := fmt.Sscanf(text, "%s %d %d", &g.Session, &closed, &g.Flags)
	g.LockDelay = time.Duration(closed) * time.Millisecond
	return g, err == nil
}

// VisibleFor returns how much longer the key is reported as held, given that its lease expires after remaining.
func (g *Grant) VisibleFor(remaining time.Duration) time.Duration {
	return visibleFor(remaining, g.LockDelay)
}
