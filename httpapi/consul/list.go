package consul

import (
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

const (
	// maxListBytes limits the total size of the values in one list response. It equals a cluster's default quota for
	// values.
	maxListBytes = 8 << 20
	// listPollInterval is the minimum time between two reads of a list by a blocking query. It applies when changes to
	// unrelated keys keep waking up the query.
	listPollInterval = 250 * time.Millisecond
)

// A list contains the keys that have a value or a session. A list keeps showing an expired session until its lock-delay
// is over, whereas a read of a single key hides the session as soon as it expires. The reason is that Consul's
// semaphore clients list the keys of all contenders and take over a slot as soon as its session disappears. Hiding the
// session earlier would let them bypass the lock-delay.

// keyList holds the keys that start with a prefix.
type keyList struct {
	entries     []KeyEntry // sorted by key
	valueBytes  int        // total bytes of the values
	consulIndex uint64     // Consul index of the last change to any key, see [IndexFromLogIndex]
	logIndex    uint64     // log index of that change
	listFingerprint
	earliestSessionExpiry time.Duration // boot time at which the first session expires for its client; 0 if none
}

// listFingerprint summarizes a list, so that a blocking query can detect whether it has changed. Writing a key raises
// the highest index, and deleting one lowers the count.
type listFingerprint struct {
	count    int
	maxIndex uint64 // highest index of any key in the list
}

// listKeys returns all keys with a prefix, or only their names. With an index parameter, it blocks until there is a
// change.
func (c *RequestContext) listKeys(r *kvRequest) (*Response, error) {
	l, err := c.readListBlocking(r)
	if err != nil || len(l.entries) == 0 {
		return &Response{Index: l.consulIndex}, err
	}
	if !r.KeysOnly {
		return &Response{Index: l.consulIndex, Body: l.entries}, nil
	}
	names := make([]string, len(l.entries))
	for i, e := range l.entries {
		names[i] = e.Key
		if at := strings.Index(e.Key[len(c.KVKey):], r.Separator); r.Separator != "" && at >= 0 {
			names[i] = e.Key[:len(c.KVKey)+at+len(r.Separator)]
		}
	}
	return &Response{Index: l.consulIndex, Body: slices.Compact(names)}, nil
}

// deleteKeysWithPrefix deletes all keys with a prefix, one at a time.
func (c *RequestContext) deleteKeysWithPrefix(r *kvRequest) (*Response, error) {
	release, err := c.ReserveListMemory()
	if err != nil {
		return nil, err
	}
	l, err := c.readList(r.lockName, false)
	release()
	for i := 0; i < len(l.entries) && err == nil; i++ {
		_, err = c.deleteKey(&kvRequest{lockName: l.entries[i].Key})
	}
	return &Response{Index: l.consulIndex, Body: true}, err
}

// readListBlocking returns the keys with a prefix. If the request has an index, it first blocks until one of those
// keys changes or the wait times out.
//
// All prefixes share one index, so the client's index can be outdated even though no key under the prefix is newer.
// This means either that a key under the prefix was deleted or that only unrelated keys have changed. The two cases
// cannot be distinguished, so the list is returned in both, after a short delay. Without the delay, clients would poll
// in a tight loop while others are writing.
func (c *RequestContext) readListBlocking(r *kvRequest) (keyList, error) {
	release, err := c.ReserveListMemory()
	if err != nil {
		return keyList{}, err
	}
	l, err := c.readList(r.lockName, !r.KeysOnly)
	if err != nil || r.Index == 0 || r.Index != l.consulIndex && l.maxIndex > r.Index {
		return l, err
	}
	known, wait, pause := l.listFingerprint, r.Wait, time.Duration(0)
	if r.Index != l.consulIndex {
		wait = min(wait, listPollInterval)
	}
	err = c.blockUntil(wait, func(deadline time.Duration) (bool, error) {
		l.entries = nil // free the memory, because the wait may be long
		release()
		c.sleep(min(pause, deadline-c.SinceBoot()))
		pause = listPollInterval
		if err := c.waitForAnyKeyChange(r.lockName, &l, deadline); err != nil {
			return true, err
		}
		if release, err = c.ReserveListMemory(); err != nil {
			return true, err
		}
		l, err = c.readList(r.lockName, !r.KeysOnly)
		return l.listFingerprint != known, err
	})
	return l, err
}

// waitForAnyKeyChange waits until any key changes or the deadline passes. If l contains held keys, it returns before
// the earliest of their sessions is due to expire, so that the caller can check whether the sessions were renewed.
//
// If the cluster is unreachable, it returns an error before other sessions can take over those keys.
func (c *RequestContext) waitForAnyKeyChange(prefix string, l *keyList, deadline time.Duration) error {
	now := c.SinceBoot()
	wait, readDeadline := deadline-now, deadline+keyReadTimeout
	if l.earliestSessionExpiry != 0 {
		wait = min(wait, max((l.earliestSessionExpiry-now)/2, clockPollInterval))
		readDeadline = max(l.earliestSessionExpiry, now+wait+expiryConfirmationTimeout)
	}
	ctx, cancel := c.withBootClockDeadline(readDeadline)
	defer cancel()
	query := keysWithPrefixQuery(prefix)
	query.PageSize = 1 // the result is not used
	_, _, err := c.BlockingQuery(ctx, query, locks.Linearizable, l.logIndex, wait)
	if c.APIKey.Context.Err() != nil {
		return ErrAPIKeyRevoked
	}
	return err
}

// readList returns the keys with a prefix that the caller may see.
//
// A long list is read in several pages. Its index is that of the first page, although later pages may contain newer
// changes. A client that blocks on that index may thus see a change twice, but never misses one.
func (c *RequestContext) readList(prefix string, values bool) (l keyList, err error) {
	for query := keysWithPrefixQuery(prefix); ; {
		result, info, err := c.Query(c.Request.Context(), query, locks.Linearizable)
		if err != nil {
			return l, err
		}
		if query.StartAfter == "" {
			l.consulIndex, l.logIndex = IndexFromLogIndex(result.LockValuesChangeIndex), result.LockValuesChangeIndex
		}
		for i := range result.Resources {
			if in := &result.Resources[i]; c.APIKey.AllowsName(in.Name) {
				if !values && in.LockValue != nil {
					in.LockValue.Data = ""
				}
				l.addKey(in.Name, keyStateOf(in, info.SentAt), c.SinceBoot())
			}
		}
		if l.valueBytes > maxListBytes {
			return l, invalidRequest("values under this prefix total more than %d MiB; use a longer prefix or ?keys",
				maxListBytes>>20)
		}
		if query.StartAfter = result.NextPageCursor; query.StartAfter == "" {
			return l, nil
		}
	}
}

func (l *keyList) addKey(lock string, s keyState, now time.Duration) {
	l.entries = append(l.entries, s.toKeyEntry(lock))
	l.count, l.maxIndex = len(l.entries), max(l.maxIndex, s.modifyIndex)
	l.valueBytes += len(l.entries[l.count-1].Value)
	if s.held && s.sessionExpiresAt > now && (l.earliestSessionExpiry == 0 || s.sessionExpiresAt < l.earliestSessionExpiry) {
		l.earliestSessionExpiry = s.sessionExpiresAt
	}
}

// keysWithPrefixQuery returns a query for the locks with the given prefix that have a value or a session.
func keysWithPrefixQuery(prefix string) lease.Query {
	return lease.Query{Type: lease.QueryList, Kind: lease.KindLock, Prefix: prefix, WithLockValues: true, WithTaggedHolders: true,
		PageSize: lease.MaxListLimit}
}
