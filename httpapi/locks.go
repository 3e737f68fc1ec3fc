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

// resourceKind describes a kind of resource, either locks or elections. Its methods are the handlers that both kinds
// share, and its fields capture how their responses differ.
type resourceKind struct {
	name    string
	space   lease.Space
	waiting string // hold stream event names for waiting and holding
	holding string
	grant   func(name string, out locks.TimedResult) any // response for a grant or a queued claim
	state   func(*lease.ResourceInfo) any
	page    func(*lease.QueryResult) any // one page of a list
}

var lockKind = &resourceKind{
	name: "lock", space: lease.Locks, waiting: "queued", holding: "held", grant: toLockGrant,
	state: func(in *lease.ResourceInfo) any { return new(toLock(in)) },
	page: func(page *lease.QueryResult) any {
		return &api.LockList{Locks: mapSlice(page.Infos, toLockSummary), Next: orNull(page.Next)}
	},
}

var electionKind = &resourceKind{
	name: "election", space: lease.Elections, waiting: "standby", holding: "leading",
	grant: toCandidacy,
	state: func(in *lease.ResourceInfo) any { return new(toElection(in)) },
	page: func(page *lease.QueryResult) any {
		return &api.ElectionList{Elections: mapSlice(page.Infos, toElectionSummary), Next: orNull(page.Next)}
	},
}

func kindOf(s lease.Space) *resourceKind {
	if s == lease.Elections {
		return electionKind
	}
	return lockKind
}

func (k *resourceKind) acquire(req *request) *problem {
	c := k.acquireCommand(req)
	out, p := req.execute(c)
	if p != nil {
		return p
	}
	grant := k.grant(c.Name, out)
	if l, ok := grant.(*api.LockGrant); ok {
		l.Names = req.params.names
	}
	req.out.encode(grant)
	return req.sendJSON(successStatus(&out))
}

// acquireCommand returns the command that acquires a lock or campaigns in an election. An election command always
// queues, because becoming a standby counts as success.
func (k *resourceKind) acquireCommand(req *request) lease.Command {
	c := newLeaseCommand(req, lease.OpAcquire)
	c.Space, c.Name, c.Attempt = k.space, req.name, rand.Uint64()
	c.Limit, c.Value = DefaultLimit, req.params.value
	if req.params.given.has(pRound) {
		c.Round = &req.params.round
	}
	if req.params.given.has(pLimit) || req.params.given.has(pMode) {
		c.Limit = req.params.limit
		c.Fields |= lease.FieldLimit
	}
	if len(req.params.names) > 1 {
		c.ExtraNames = req.params.names[1:]
	}
	c.Wait = req.params.wait > 0 || k == electionKind
	return c
}

// renew renews the lease behind a claim.
func (k *resourceKind) renew(req *request) *problem {
	c, p := k.claimCommand(req, lease.OpRenew)
	if p != nil {
		return p
	}
	out, p := req.execute(c)
	if p != nil {
		return p
	}
	return req.reply(k.grant(c.Name, out))
}

// get returns the state of a resource. With an index parameter, it blocks until the state changes.
func (k *resourceKind) get(req *request) *problem {
	if req.params.given.has(pWait) && !req.params.given.has(pIndex) {
		return invalidParam(pIndex,
			"wait requires index; pass the index of the last response so that no change is missed")
	}
	result, p := k.queryResource(req, lease.QueryResource)
	if p != nil {
		return p
	}
	return req.reply(k.state(result.Info))
}

// getHolder returns the lock holder that has the fencing token in the path. It is meant for storage systems that
// cannot compare tokens themselves.
func getHolder(req *request) *problem {
	result, p := lockKind.queryResource(req, lease.QueryResource)
	if p != nil {
		return p
	}
	return req.reply(new(toHolderDetail(&result.Info.Holders[0])))
}

// history returns the recent events of a resource, with the notable ones in a separate list.
func (k *resourceKind) history(req *request) *problem {
	result, p := k.queryResource(req, lease.QueryHistory)
	if p != nil {
		return p
	}
	return req.reply(&api.History{
		Name: result.Info.Name, Events: mapSlice(result.History, toHistoryEvent), AbnormalEvents: mapSlice(result.Abnormal, toHistoryEvent),
		Index: result.Info.Index,
	})
}

// queryResource queries the resource named in the path.
func (k *resourceKind) queryResource(req *request, query lease.QueryKind) (lease.QueryResult, *problem) {
	return req.query(lease.Query{Kind: query, Space: k.space, Name: req.name, Token: req.params.token})
}

// claimCommand returns the command that renews or releases a lease's claim on a resource.
func (k *resourceKind) claimCommand(req *request, op lease.Op) (lease.Command, *problem) {
	if req.params.lease == "" {
		return lease.Command{}, invalidParam(pLease,
			"lease is required; pass the ID returned by acquire as lease=… or in the header "+leaseHeader)
	}
	c := lease.Command{Op: op, Space: k.space, Name: req.name, Lease: req.params.lease, Token: req.params.token,
		NotStarted: req.params.trueFlags.has(pNotStarted)}
	if req.params.given.has(pValue) {
		c.Value, c.Fields = req.params.value, lease.FieldValue
	}
	if req.params.given.has(pExit) {
		c.ExitCode = &req.params.exitCode
	}
	return c, nil
}

// release releases a lease's claim on a resource.
func (k *resourceKind) release(req *request) *problem {
	c, p := k.claimCommand(req, lease.OpRelease)
	if p != nil {
		return p
	}
	if _, p := req.execute(c); p != nil {
		return p
	}
	return req.reply(&api.ReleaseResponse{Name: c.Name, State: "released"})
}

// forceRelease revokes the grant that has the token in the path, at an administrator's request. The former holder is
// notified immediately, with the reason. The resource becomes available when that holder releases it or its old
// deadline passes. With the immediate parameter it is available right away, which is unsafe.
func (k *resourceKind) forceRelease(req *request) *problem {
	if !req.admin && !req.keyRequired {
		return &problem{code: api.CodeForbidden,
			detail: "only administrators can release another client's grant; " +
				"use the admin.sock socket in the sidecar's data directory, or sidelock release --force"}
	}
	if !req.params.given.has(pMessage) {
		return invalidParam(pMessage, "reason is required and is reported to the former holder; pass reason=…")
	}
	out, p := req.execute(lease.Command{Op: lease.OpForceRelease, Space: k.space, Name: req.name, Token: req.params.token,
		Message: req.params.message, Immediate: req.params.trueFlags.has(pImmediate)})
	if p != nil {
		return p
	}
	return req.reply(toForceReleased(req.name, &out))
}

func (k *resourceKind) list(req *request) *problem {
	page, p := req.queryPage(lease.Query{Space: k.space, InUse: !req.params.trueFlags.has(pAll)})
	if p != nil {
		return p
	}
	return req.reply(k.page(&page))
}

// queryPage returns one page of resources. If the caller may see only some names, the page is assembled from one
// query per visible range.
func (req *request) queryPage(query lease.Query) (page lease.QueryResult, p *problem) {
	spans, p := req.visibleRanges(req.params.prefix)
	if p != nil {
		return page, p
	}
	if p := req.reserveListMemory(); p != nil {
		return page, p
	}
	limit, bytesLeft := cmp.Or(req.params.pageSize, lease.DefaultListLimit), lease.MaxPageBytes
	for _, span := range spans {
		query.Kind, query.After, query.Limit = lease.QueryList, req.params.after, limit-len(page.Infos)
		if !restrictToRange(&query, span) {
			continue
		}
		if len(page.Infos) == limit || bytesLeft < 0 {
			page.Next = page.Infos[len(page.Infos)-1].Name // later ranges may contain more names
			break
		}
		result, p := req.query(query)
		if p != nil {
			return page, p
		}
		for i := range result.Infos {
			if in := &result.Infos[i]; !span.Exact || in.Name == span.Prefix {
				page.Infos = append(page.Infos, *in)
				bytesLeft -= in.Size()
			}
		}
		if result.Next != "" && !span.Exact {
			page.Next = result.Next
			break
		}
	}
	return page, nil
}

// restrictToRange limits query to a range of names. It returns false if the whole range precedes query.After.
func restrictToRange(query *lease.Query, span keys.NameRange) bool {
	query.Prefix = span.Prefix
	if span.Exact {
		query.Limit = 1
	}
	if query.After < span.Prefix {
		query.After = "" // has no effect in this range
		return true
	}
	return !span.Exact && strings.HasPrefix(query.After, span.Prefix)
}

func checkNames(names []string) (sorted []string, msg string) {
	if len(names) > lease.MaxMultiLock {
		return nil, fmt.Sprintf("at most %d locks can be acquired in one request", lease.MaxMultiLock)
	}
	for _, name := range names {
		if f := lease.ValidateName(name); f != nil {
			return nil, f.Detail
		}
	}
	slices.Sort(names)
	if len(slices.Compact(slices.Clone(names))) < len(names) {
		return nil, "duplicate lock name"
	}
	return names, ""
}

// acquireMulti acquires several locks atomically. The names come from a parameter rather than the path.
func acquireMulti(req *request) *problem {
	if p := req.prepareMultiLock(); p != nil {
		return p
	}
	return lockKind.acquire(req)
}

// prepareMultiLock validates a multi-lock request and makes the first lock the request's resource name.
func (req *request) prepareMultiLock() *problem {
	if len(req.params.names) == 0 {
		return invalidParam(pNames, "names is required; list the locks to acquire as names=a,b")
	}
	for _, name := range req.params.names {
		if !req.key.AllowsName(name) {
			return req.outOfScopeProblem("name " + name)
		}
	}
	if req.params.wait > lease.MaxMultiLockWait {
		return invalidParam(pWait, fmt.Sprintf("must be from 0s to %v for a multi-lock request, "+
			"because it blocks all of its locks while it is queued for any of them", lease.MaxMultiLockWait))
	}
	req.name = req.params.names[0]
	return nil
}

// holdWait returns how long a hold may wait in the queue. A negative value means no limit.
func (req *request) holdWait() time.Duration {
	switch {
	case req.params.given.has(pWait):
		return req.params.wait
	case len(req.params.names) > 1:
		return lease.MaxMultiLockWait
	}
	return -1
}
