package httpapi

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// kind is a type of name: lock or election. Its methods are the handlers that both share, and its
// fields are the differences in their answers.
type kind struct {
	name    string
	space   lease.Space
	waiting string // events of a hold stream: waiting and holding
	holding string
	grant   func(name string, out locks.Outcome) any // a grant, or a place in the queue
	state   func(*lease.Info) any
	page    func(*lease.Answer) any // one page of a list
}

var lockKind = &kind{
	name: "lock", space: lease.Locks, waiting: "queued", holding: "held", grant: lockGrant,
	state: func(in *lease.Info) any { return new(lockState(in)) },
	page: func(page *lease.Answer) any {
		return &api.LockList{Locks: convert(page.Infos, lockSummary), Next: orNull(page.Next)}
	},
}

var electionKind = &kind{
	name: "election", space: lease.Elections, waiting: "standby", holding: "leading",
	grant: candidacy,
	state: func(in *lease.Info) any { return new(electionState(in)) },
	page: func(page *lease.Answer) any {
		return &api.ElectionList{Elections: convert(page.Infos, electionSummary), Next: orNull(page.Next)}
	},
}

func kindOf(s lease.Space) *kind {
	if s == lease.Elections {
		return electionKind
	}
	return lockKind
}

func (k *kind) acquire(q *call) *problem {
	c := k.acquisition(q)
	out, p := q.do(c)
	if p != nil {
		return p
	}
	grant := k.grant(c.Name, out)
	if l, ok := grant.(*api.LockGrant); ok {
		l.Names = q.v.names
	}
	q.out.value(grant)
	return q.answer(statusOf(&out))
}

// acquisition returns the command that acquires a lock or enters an election. For an election the
// command always waits in the queue, because being a standby is a success.
func (k *kind) acquisition(q *call) lease.Command {
	c := newLease(q, lease.OpAcquire)
	c.Space, c.Name, c.Attempt = k.space, q.name, rand.Uint64()
	c.Limit, c.Value = DefaultLimit, q.v.value
	if q.v.given.has(pRound) {
		c.Round = &q.v.round
	}
	if q.v.given.has(pLimit) || q.v.given.has(pMode) {
		c.Limit = q.v.limit
		c.Given |= lease.GivenLimit
	}
	if len(q.v.names) > 1 {
		c.More = q.v.names[1:]
	}
	c.Wait = q.v.wait > 0 || k == electionKind
	return c
}

// renew renews the lease of a place.
func (k *kind) renew(q *call) *problem {
	c, p := k.onLease(q, lease.OpRenew)
	if p != nil {
		return p
	}
	out, p := q.do(c)
	if p != nil {
		return p
	}
	return q.reply(k.grant(c.Name, out))
}

// get sends the state of a name. With an index it waits for a change.
func (k *kind) get(q *call) *problem {
	if q.v.given.has(pWait) && !q.v.given.has(pIndex) {
		return wrongValue(pIndex,
			"wait goes with index: the one of the last answer, so that a change in between is not missed")
	}
	answer, p := k.about(q, lease.QueryName)
	if p != nil {
		return p
	}
	return q.reply(k.state(answer.Info))
}

// getHolder sends the holder of a lock with the fencing token in the path. A store that cannot compare
// tokens itself asks for it.
func getHolder(q *call) *problem {
	answer, p := lockKind.about(q, lease.QueryName)
	if p != nil {
		return p
	}
	return q.reply(new(holderDetail(&answer.Info.Holders[0])))
}

// history sends the events of a name, and separately the notable ones.
func (k *kind) history(q *call) *problem {
	answer, p := k.about(q, lease.QueryHistory)
	if p != nil {
		return p
	}
	return q.reply(&api.History{
		Name: answer.Info.Name, Events: convert(answer.History, past), Notable: convert(answer.Notable, past),
		Index: answer.Info.Index,
	})
}

// about queries the state of the name in the path.
func (k *kind) about(q *call, ask lease.QueryKind) (lease.Answer, *problem) {
	return q.query(lease.Query{Kind: ask, Space: k.space, Name: q.name, Token: q.v.token})
}

// onLease returns the command that renews or releases the place of a lease at a name.
func (k *kind) onLease(q *call, op lease.Op) (lease.Command, *problem) {
	if q.v.lease == "" {
		return lease.Command{}, wrongValue(pLease, "give the lease that the acquire returned: lease=…, or the header "+
			leaseHeader)
	}
	c := lease.Command{Op: op, Space: k.space, Name: q.name, Lease: q.v.lease, Token: q.v.token,
		Unused: q.v.yes.has(pUnused)}
	if q.v.given.has(pValue) {
		c.Value, c.Given = q.v.value, lease.GivenValue
	}
	if q.v.given.has(pExit) {
		c.Exit = &q.v.exit
	}
	return c, nil
}

// release releases the place of a lease at a name.
func (k *kind) release(q *call) *problem {
	c, p := k.onLease(q, lease.OpRelease)
	if p != nil {
		return p
	}
	if _, p := q.do(c); p != nil {
		return p
	}
	return q.reply(&api.Released{Name: c.Name, State: "released"})
}

// forceRelease ends the grant with the token in the path, for an administrator. The former holder is told
// at once, with the reason. The name becomes free when the holder releases it, or at its old
// deadline. With immediate it is free at once, which is unsafe.
func (k *kind) forceRelease(q *call) *problem {
	if !q.admin && !q.keyed {
		return &problem{code: api.Forbidden,
			detail: "only administrators end the grant of another client: " +
				"use the socket admin.sock in the sidecar's data directory, or sidelock release --force"}
	}
	if !q.v.given.has(pReason) {
		return wrongValue(pReason, "say why, for the former holder: reason=…")
	}
	out, p := q.do(lease.Command{Op: lease.OpForceRelease, Space: k.space, Name: q.name, Token: q.v.token,
		Why: q.v.reason, Immediate: q.v.yes.has(pImmediate)})
	if p != nil {
		return p
	}
	return q.reply(forced(q.name, &out))
}

func (k *kind) list(q *call) *problem {
	page, p := q.page(lease.Query{Space: k.space, InUse: !q.v.yes.has(pAll)})
	if p != nil {
		return p
	}
	return q.reply(k.page(&page))
}

// page returns a page of names. A caller who may see only some of the names gets a page from one query
// for each span of these names.
func (q *call) page(ask lease.Query) (page lease.Answer, p *problem) {
	spans, p := q.spans(q.v.prefix)
	if p != nil {
		return page, p
	}
	if p := q.reserve(); p != nil {
		return page, p
	}
	limit, room := cmp.Or(q.v.page, lease.DefaultListLimit), lease.MaxPageBytes
	for _, span := range spans {
		ask.Kind, ask.After, ask.Limit = lease.QueryNames, q.v.after, limit-len(page.Infos)
		if !within(&ask, span) {
			continue
		}
		if len(page.Infos) == limit || room < 0 {
			page.Next = page.Infos[len(page.Infos)-1].Name // other spans may have more names
			break
		}
		answer, p := q.query(ask)
		if p != nil {
			return page, p
		}
		for i := range answer.Infos {
			if in := &answer.Infos[i]; !span.One || in.Name == span.From {
				page.Infos = append(page.Infos, *in)
				room -= in.Size()
			}
		}
		if answer.Next != "" && !span.One {
			page.Next = answer.Next
			break
		}
	}
	return page, nil
}

// within limits a query to a span. It returns false if the whole span comes before ask.After.
func within(ask *lease.Query, span keys.Span) bool {
	ask.Prefix = span.From
	if span.One {
		ask.Limit = 1
	}
	if ask.After < span.From {
		ask.After = "" // has no effect in this span
		return true
	}
	return !span.One && strings.HasPrefix(ask.After, span.From)
}

func checkNames(names []string) (sorted []string, wrong string) {
	if len(names) > lease.MaxTogether {
		return nil, fmt.Sprintf("at most %d locks at once", lease.MaxTogether)
	}
	for _, name := range names {
		if f := lease.ValidName(name); f != nil {
			return nil, f.Detail
		}
	}
	slices.Sort(names)
	if len(slices.Compact(slices.Clone(names))) < len(names) {
		return nil, "a name is given twice"
	}
	return names, ""
}

// acquireTogether acquires several locks, all or none. The names are a parameter and not in the path.
func acquireTogether(q *call) *problem {
	if p := q.useNames(); p != nil {
		return p
	}
	return lockKind.acquire(q)
}

// useNames checks a call for several locks at once, and makes the first one the name of the call.
func (q *call) useNames() *problem {
	if len(q.v.names) == 0 {
		return wrongValue(pNames, "say which locks to take at once: names=a,b")
	}
	for _, name := range q.v.names {
		if !q.key.Reaches(name) {
			return q.outOfReach("name " + name)
		}
	}
	if q.v.wait > lease.MaxTogetherWait {
		return wrongValue(pWait, fmt.Sprintf("for several locks at once, wait must be from 0s to %v: "+
			"while this request waits for one of them, others cannot have the rest", lease.MaxTogetherWait))
	}
	q.name = q.v.names[0]
	return nil
}

// holdWait returns the time for which a hold may wait in the queue. It is negative if there is no limit.
func (q *call) holdWait() time.Duration {
	switch {
	case q.v.given.has(pWait):
		return q.v.wait
	case len(q.v.names) > 1:
		return lease.MaxTogetherWait
	}
	return -1
}
