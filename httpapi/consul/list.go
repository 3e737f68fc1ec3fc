package consul

import (
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A list has the keys that have a value or a session. It shows a session for as long as the group knows it as the holder,
// and not only until the lock-delay begins: the contenders for a semaphore take the place of a session that
// is gone at once.

// list has the keys that begin with a prefix.
type list struct {
	entries  []KeyEntry // in order
	size     int        // bytes of their values
	index    uint64     // of the last change of any key, see [Index]
	logIndex uint64     // of that change
	content
	until time.Duration // by the boot clock: when the first of their sessions expires for its client; 0: none
}

// content differs between two lists with the same prefix if a key has changed: each change has a new index.
type content struct {
	count int
	last  uint64 // the greatest index of the keys
}

// listKeys sends all keys with a prefix, or their names. With an index it waits for a change.
func (c *Call) listKeys(r *keyRequest) (*Answer, error) {
	l, err := c.awaitList(r)
	if err != nil || len(l.entries) == 0 {
		return &Answer{Index: l.index}, err
	}
	if !r.Names {
		return &Answer{Index: l.index, Body: l.entries}, nil
	}
	names := make([]string, len(l.entries))
	for i, e := range l.entries {
		names[i] = e.Key
		if at := strings.Index(e.Key[len(c.Key):], r.Separator); r.Separator != "" && at >= 0 {
			names[i] = e.Key[:len(c.Key)+at+len(r.Separator)]
		}
	}
	return &Answer{Index: l.index, Body: slices.Compact(names)}, nil
}

// deleteKeys deletes all keys with a prefix, one after the other.
func (c *Call) deleteKeys(r *keyRequest) (*Answer, error) {
	release, err := c.Reserve()
	if err != nil {
		return nil, err
	}
	l, err := c.readList(r.lock, false)
	release()
	for i := 0; i < len(l.entries) && err == nil; i++ {
		one := new(keyRequest)
		one.lock, _ = LockName(l.entries[i].Key)
		_, err = c.deleteKey(one)
	}
	return &Answer{Index: l.index, Body: true}, err
}

// awaitList returns the keys with a prefix, at once or when one of them has changed. If the client knows another
// index, but no key is newer, then either a key was deleted or only keys with other prefixes have changed. The
// answer comes after a pause then, or clients would ask without one while others write.
func (c *Call) awaitList(r *keyRequest) (list, error) {
	release, err := c.Reserve()
	if err != nil {
		return list{}, err
	}
	l, err := c.readList(r.lock, !r.Names)
	if err != nil || r.Index == 0 || r.Index != l.index && l.last > r.Index {
		return l, err
	}
	known, wait, pause := l.content, r.Wait, time.Duration(0)
	if r.Index != l.index {
		wait = min(wait, listPause)
	}
	err = c.await(wait, func(end time.Duration) (bool, error) {
		l.entries = nil // the wait may be long
		release()
		c.pause(min(pause, end-c.Boot()))
		pause = listPause
		if err := c.awaitChange(r.lock, &l, end); err != nil {
			return true, err
		}
		if release, err = c.Reserve(); err != nil {
			return true, err
		}
		l, err = c.readList(r.lock, !r.Names)
		return l.content != known, err
	})
	return l, err
}

// awaitChange returns after a change of any key, at end, or in between, when the sessions in the
// list may have been renewed. If the group cannot be asked, it returns an error before others can take
// their places.
func (c *Call) awaitChange(prefix string, l *list, end time.Duration) error {
	now := c.Boot()
	wait, last := end-now, end+keyTimeout
	if l.until != 0 {
		wait = min(wait, max((l.until-now)/2, lookAtClock))
		last = max(l.until, now+wait+endWithin)
	}
	ctx, cancel := c.untilBoot(last)
	defer cancel()
	ask := aboutKeys(prefix)
	ask.Limit = 1 // the answer is not used
	_, _, err := c.QueryChange(ctx, ask, locks.Linearizable, l.logIndex, wait)
	if c.APIKey.Life.Err() != nil {
		return ErrRevoked
	}
	return err
}

// readList returns the keys with a prefix that the caller may see. A long list comes in parts. A part may
// have changes that are later than the index of the list, so a client that waits hears of them again.
func (c *Call) readList(prefix string, values bool) (l list, err error) {
	for ask := aboutKeys(prefix); ; {
		answer, info, err := c.Query(c.Request.Context(), ask, locks.Linearizable)
		if err != nil {
			return l, err
		}
		if ask.After == "" {
			l.index, l.logIndex = Index(answer.Valued), answer.Valued
		}
		for i := range answer.Infos {
			if in := &answer.Infos[i]; c.APIKey.Reaches(in.Name) {
				if !values && in.Stored != nil {
					in.Stored.Data = ""
				}
				l.add(in.Name, keyStateOf(in, info.Asked), c.Boot())
			}
		}
		if l.size > maxList {
			return l, invalid("the values below this key have more than %d MiB: list a longer key, or names alone with ?keys",
				maxList>>20)
		}
		if ask.After = answer.Next; ask.After == "" {
			slices.SortFunc(l.entries, func(a, b KeyEntry) int { return strings.Compare(a.Key, b.Key) })
			return l, nil
		}
	}
}

func (l *list) add(lock string, s keyState, now time.Duration) {
	l.entries = append(l.entries, s.entry(strings.ReplaceAll(lock, ":", "/")))
	l.count, l.last = len(l.entries), max(l.last, s.index)
	l.size += len(l.entries[l.count-1].Value)
	if s.held && s.until > now && (l.until == 0 || s.until < l.until) {
		l.until = s.until
	}
}

// aboutKeys asks for the locks with a value or a session whose names begin with a prefix.
func aboutKeys(prefix string) lease.Query {
	return lease.Query{Kind: lease.QueryNames, Space: lease.Locks, Prefix: prefix, Values: true, Tagged: true,
		Limit: lease.MaxListLimit}
}
