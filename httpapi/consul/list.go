package consul

import (
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A list contains the keys that have a value or a session. It shows a session for as long as the cluster considers it
// the holder, including during the lock-delay, because semaphore contenders immediately take over the slot of a
// session that has disappeared.

// keyList holds the keys that start with a prefix.
type keyList struct {
	entries  []KeyEntry // sorted by key
	size     int        // total bytes of the values
	index    uint64     // Consul index of the last change to any key, see [Index]
	logIndex uint64     // log index of that change
	listFingerprint
	firstExpiry time.Duration // boot time at which the first session expires for its client; 0 if none
}

// listFingerprint detects changes between two lists with the same prefix. It differs whenever a key has changed,
// because each change gets a new index.
type listFingerprint struct {
	count    int
	maxIndex uint64 // highest index of any key in the list
}

// listKeys returns all keys with a prefix, or only their names. With an index parameter, it blocks until there is a
// change.
func (c *RequestContext) listKeys(r *keyRequest) (*Response, error) {
	l, err := c.awaitList(r)
	if err != nil || len(l.entries) == 0 {
		return &Response{Index: l.index}, err
	}
	if !r.KeysOnly {
		return &Response{Index: l.index, Body: l.entries}, nil
	}
	names := make([]string, len(l.entries))
	for i, e := range l.entries {
		names[i] = e.Key
		if at := strings.Index(e.Key[len(c.Key):], r.Separator); r.Separator != "" && at >= 0 {
			names[i] = e.Key[:len(c.Key)+at+len(r.Separator)]
		}
	}
	return &Response{Index: l.index, Body: slices.Compact(names)}, nil
}

// deleteKeys deletes all keys with a prefix, one at a time.
func (c *RequestContext) deleteKeys(r *keyRequest) (*Response, error) {
	release, err := c.Reserve()
	if err != nil {
		return nil, err
	}
	l, err := c.readList(r.lock, false)
	release()
	for i := 0; i < len(l.entries) && err == nil; i++ {
		keyReq := new(keyRequest)
		keyReq.lock, _ = LockName(l.entries[i].Key)
		_, err = c.deleteKey(keyReq)
	}
	return &Response{Index: l.index, Body: true}, err
}

// awaitList returns the keys with a prefix, either immediately or once one of them has changed.
//
// If the client's index is out of date but no listed key is newer, then either a key was deleted or only keys with
// other prefixes have changed. In that case the response is delayed briefly, because clients would otherwise poll in
// a tight loop while others are writing.
func (c *RequestContext) awaitList(r *keyRequest) (keyList, error) {
	release, err := c.Reserve()
	if err != nil {
		return keyList{}, err
	}
	l, err := c.readList(r.lock, !r.KeysOnly)
	if err != nil || r.Index == 0 || r.Index != l.index && l.maxIndex > r.Index {
		return l, err
	}
	known, wait, pause := l.listFingerprint, r.Wait, time.Duration(0)
	if r.Index != l.index {
		wait = min(wait, listPollInterval)
	}
	err = c.await(wait, func(deadline time.Duration) (bool, error) {
		l.entries = nil // free the memory, because the wait may be long
		release()
		c.sleep(min(pause, deadline-c.Boot()))
		pause = listPollInterval
		if err := c.awaitChange(r.lock, &l, deadline); err != nil {
			return true, err
		}
		if release, err = c.Reserve(); err != nil {
			return true, err
		}
		l, err = c.readList(r.lock, !r.KeysOnly)
		return l.listFingerprint != known, err
	})
	return l, err
}

// awaitChange returns when any key changes, at deadline, or earlier if the sessions in the list may have been
// renewed. If the cluster is unreachable, it returns an error before other sessions can take over their keys.
func (c *RequestContext) awaitChange(prefix string, l *keyList, deadline time.Duration) error {
	now := c.Boot()
	wait, readDeadline := deadline-now, deadline+keyReadTimeout
	if l.firstExpiry != 0 {
		wait = min(wait, max((l.firstExpiry-now)/2, clockPollInterval))
		readDeadline = max(l.firstExpiry, now+wait+expiryReportTimeout)
	}
	ctx, cancel := c.withBootDeadline(readDeadline)
	defer cancel()
	query := prefixQuery(prefix)
	query.Limit = 1 // the result is not used
	_, _, err := c.BlockingQuery(ctx, query, locks.Linearizable, l.logIndex, wait)
	if c.APIKey.Context.Err() != nil {
		return ErrRevoked
	}
	return err
}

// readList returns the keys with a prefix that the caller may see. A long list is read in pages. A page may include
// changes that are newer than the list's index, so a blocking client is notified of them again.
func (c *RequestContext) readList(prefix string, values bool) (l keyList, err error) {
	for query := prefixQuery(prefix); ; {
		result, info, err := c.Query(c.Request.Context(), query, locks.Linearizable)
		if err != nil {
			return l, err
		}
		if query.After == "" {
			l.index, l.logIndex = Index(result.ValuesIndex), result.ValuesIndex
		}
		for i := range result.Infos {
			if in := &result.Infos[i]; c.APIKey.AllowsName(in.Name) {
				if !values && in.Value != nil {
					in.Value.Data = ""
				}
				l.add(in.Name, keyStateOf(in, info.SentAt), c.Boot())
			}
		}
		if l.size > maxListBytes {
			return l, invalidRequest("values under this prefix total more than %d MiB; use a longer prefix or ?keys",
				maxListBytes>>20)
		}
		if query.After = result.Next; query.After == "" {
			slices.SortFunc(l.entries, func(a, b KeyEntry) int { return strings.Compare(a.Key, b.Key) })
			return l, nil
		}
	}
}

func (l *keyList) add(lock string, s keyState, now time.Duration) {
	l.entries = append(l.entries, s.entry(strings.ReplaceAll(lock, ":", "/")))
	l.count, l.maxIndex = len(l.entries), max(l.maxIndex, s.index)
	l.size += len(l.entries[l.count-1].Value)
	if s.held && s.expiresAt > now && (l.firstExpiry == 0 || s.expiresAt < l.firstExpiry) {
		l.firstExpiry = s.expiresAt
	}
}

// prefixQuery returns a query for the locks with the given prefix that have a value or a session.
func prefixQuery(prefix string) lease.Query {
	return lease.Query{Kind: lease.QueryList, Space: lease.Locks, Prefix: prefix, Values: true, Tagged: true,
		Limit: lease.MaxListLimit}
}
