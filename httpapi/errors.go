package httpapi

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

// clientGone appears only in metrics, because the client has disconnected and receives no response.
const clientGone lease.Code = "client_gone"

type codeInfo struct {
	status int
	hint   string // what to do next; used if the problem has no detail of its own
}

// retryable reports whether the same request may succeed later.
func (c codeInfo) retryable() bool {
	return c.status == 423 || c.status == 429 || c.status > 500
}

// codeInfos maps each error code to its HTTP status and hint. A test checks that it covers every code that a client
// can receive.
var codeInfos = map[lease.Code]codeInfo{
	lease.InvalidRequest:   {400, ""},
	lease.InvalidName:      {400, ""},
	lease.InvalidTTL:       {400, ""},
	lease.InvalidLease:     {400, ""},
	lease.InvalidLimit:     {400, ""},
	lease.InvalidOwner:     {400, ""},
	lease.InvalidRound:     {400, ""},
	lease.InvalidMetadata:  {400, ""},
	lease.InvalidValue:     {400, ""},
	lease.InvalidToken:     {400, ""},
	lease.InvalidReason:    {400, ""},
	api.InvalidWait:        {400, ""},
	api.InvalidMode:        {400, ""},
	api.InvalidConsistency: {400, ""},
	api.Unauthenticated:    {401, "give an API key of this sidecar's: the header Authorization: Bearer KEY"},
	api.Forbidden:          {403, "this call is not available here"},
	api.HostNotAllowed:     {403, "the Host header must be localhost, an IP address, or a name of --allow-host"},
	api.CrossOrigin:        {403, "this looks like a request from a web page of another origin"},
	api.NotFound:           {404, "the API is at --api-addr, and GET / lists its calls; names cannot contain /"},
	api.NoValue:            {404, "nobody has written a value under this name, or it was deleted"},
	api.MethodNotAllowed:   {405, "the Allow header lists the methods of this path"},
	lease.NotHolder:        {409, "the lease is alive and does not hold this name: stop the work that relied on it"},
	lease.TokenRequired:    {409, "the lease is explicit: name the grant to release by its token"},
	api.NoSuchMember: {404,
		"GET /v1/cluster lists the members and their IDs; one that was removed already is not among them"},
	api.NotAMember: {409, "an agent is no member of the group: stop it, and it is gone"},
	api.LastVoter: {409,
		"the group would be gone with its last voter; stop the sidecar, or start others that join the group first"},
	api.NoMajorityLeft: {409,
		"without it the voters that are healthy would be no majority: bring others back first, or, if they " +
			"are lost for good, use sidelock recover"},
	lease.RoundDone: {409, "somebody has done this round of the job; GET the lock to see who and when"},
	lease.RoundFailed: {409,
		"this round of the job failed, or its holder was lost, and it may not run again; GET the lock to see more"},
	lease.LeaseEnded: {410,
		"stop the work that relied on this lease, and acquire anew without a lease ID or with a new one"},
	lease.StaleToken:         {412, "no present holder has this token"},
	lease.ValueChanged:       {412, "somebody has written or deleted the value since: read it again, and decide anew"},
	api.BodyTooLarge:         {413, "send less"},
	api.UnsupportedMediaType: {415, "a body is read as " + formType + " or " + jsonType + ", in UTF-8"},
	lease.LeaseMismatch: {422,
		"this lease was made with other parameters or belongs to another name: repeat a call unchanged, or " +
			"use a new lease ID"},
	lease.LockHeld:       {423, "give wait=30s to stand in line, or try again later"},
	lease.WaitTimeout:    {423, "the request has left the queue; try again, or wait longer"},
	lease.TooManyWaiters: {429, "the queue of this name is full"},
	lease.TooManyLeases:  {429, "the group is at its limit; leases end by release or expiry"},
	lease.QuotaExceeded:  {429, "the API key has as many leases as it may: release some, or raise its max_leases"},
	lease.ValuesFull:     {429, "delete values that nobody needs; locks are granted as before"},
	raftnode.Overloaded:  {429, "nothing happened; try again a little later"},
	api.SidecarFull: {429, "nothing happened; this sidecar, or this caller's share of it, has no room for another " +
		"request or stream; ask another sidecar; renewals and releases are still served"},
	api.Internal:      {500, "nothing happened; the log of this sidecar says more"},
	api.NotLeading:    {503, "another candidate leads, or none does, or this sidecar can no longer be sure"},
	raftnode.NoLeader: {503, "nothing happened; the group has no Raft leader, or none that can be reached"},
	raftnode.NoQuorum: {503, "nothing happened; the Raft leader could not reach a majority"},
	raftnode.NotReady: {503, "nothing happened; this sidecar has not joined or caught up yet"},
	raftnode.Draining: {503, "nothing happened; this sidecar takes no new acquires, ask another one"},
	raftnode.OutcomeUnknown: {504,
		"it may have happened; repeat the call, with the same lease, to learn and to settle it"},
}

// codeLabel returns the value of the "code" label in metrics.
func codeLabel(c lease.Code) string { return cmp.Or(string(c), "ok") }

// problem is an error to be returned to the caller. Only code is required.
type problem struct {
	code   lease.Code
	detail string
	param  string
	lease  lease.ID      // for outcome_unknown, the lease ID with which to retry
	result *lease.Result // result of the state machine, if any
	names  []string      // lock names of a multi-lock request
	reason string        // for lease_ended without a result, why the lease was terminated
	why    string        // free text that accompanies reason

	consulStatus int // overrides the status in Consul's API; 0 keeps the default
}

func (p *problem) toAPI(c codeInfo) *api.Problem {
	out := &api.Problem{
		Type: api.ProblemType + string(p.code), Code: string(p.code), Title: codeTitle(p.code), Status: c.status,
		Retryable: c.retryable(),
		Detail:    p.message(c), Param: p.param, Lease: string(p.lease),
	}
	r := p.result
	if r == nil {
		out.Reason, out.Why = p.reason, p.why
		return out
	}
	switch p.code {
	case lease.LockHeld, lease.WaitTimeout:
		out.QueueLength, out.Holders = new(int(r.QueueLength)), mapSlice(r.Holders, toHolderSummary)
	case lease.TooManyWaiters:
		out.QueueLength = new(int(r.QueueLength))
	case lease.StaleToken:
		out.Holders = mapSlice(r.Holders, toHolderSummary)
	case lease.ValueChanged:
		out.Version, out.Deleted = uint64(r.Version), r.Detail == lease.DetailValueDeleted
	case lease.LeaseEnded:
		if r.Reason != lease.NotEnded {
			out.Reason, out.EndedAgo = r.Reason.String(), new(millis(r.EndedAgo))
		}
		out.Why = r.Message
	}
	return out
}

func (p *problem) message(c codeInfo) string {
	if p.detail != "" {
		return p.detail
	}
	if msg := p.rejectionMessage(); msg != "" {
		return msg
	}
	if c.hint != "" {
		return c.hint
	}
	return codeTitle(p.code) + "; see /openapi.yaml"
}

func codeTitle(c lease.Code) string { return strings.ReplaceAll(string(c), "_", " ") }

// retryAfter returns the value of the Retry-After header in whole seconds, or 0 if the header should be omitted.
func (p *problem) retryAfter(status int) int64 {
	switch status {
	case 423, 429, 503:
	default:
		return 0
	}
	d := DefaultRetryAfter
	if p.result != nil && p.result.RetryAfter > 0 {
		d = min(p.result.RetryAfter, MaxRetryAfter) // a holder may release before its deadline
	}
	return int64((d + time.Second - 1) / time.Second) // rounded up, so never 0
}

// rejectionMessage explains a rejection by the state machine in more detail than its code does. It returns "" if
// there is nothing to add.
func (p *problem) rejectionMessage() string {
	r := p.result
	if r == nil {
		return ""
	}
	switch r.Detail {
	case lease.DetailOtherResource:
		return "this lease belongs to another name; make one with POST /v1/leases to hold several"
	case lease.DetailExplicitLease:
		return "a hold, and several locks at once, need a lease of their own, not one made with POST /v1/leases"
	case lease.DetailMaxClaims:
		return fmt.Sprintf("one lease holds and waits for at most %d names; make another one", lease.MaxClaims)
	case lease.DetailMaxLeases, lease.DetailMaxBytes:
		return "the group has its limit of " + lease.DescribeLimit(r.Detail, r.Max)
	case lease.DetailMaxTombstones:
		return "the group has its limit of " + lease.DescribeLimit(r.Detail, r.Max) +
			": try again later, or take many locks with one lease"
	case lease.DetailKeyTombstones:
		return "this API key has ended too many leases in the last minute: try again later, or take many locks with one lease"
	case lease.DetailKeyRounds:
		return "this API key has used too many locks for rounds, which are remembered for 400 days each: " +
			"use one lock for all rounds of a job"
	case lease.DetailMaxRounds:
		return fmt.Sprintf("the group remembers the rounds of %d locks for 400 days each, and has no room for another lock: "+
			"use one lock for all rounds of a job", r.Max)
	case lease.DetailValueDeleted:
		return fmt.Sprintf("the value was deleted during this grant, so this write was rejected as a possible "+
			"delayed duplicate; to write a new value, pass version=%d", r.Version)
	case lease.DetailKeyValueBytes:
		return "the values of this API key take as much room as is left for those of all others: " +
			"delete some that nobody needs"
	}
	name := "the lock"
	if r.NameIndex < len(p.names) {
		name = p.names[r.NameIndex]
	}
	switch {
	case r.Code == lease.LockHeld && len(r.Holders) == 0:
		return name + " is free, but an earlier request waits for it and another lock at once"
	case r.Code == lease.LockHeld && len(p.names) > 1:
		return name + " is taken, and the request needs all its locks at once"
	case r.Code == lease.NotHolder && r.State == lease.Waiting:
		return "this lease still waits in line"
	case r.Code == lease.StaleToken && r.Token != 0:
		return "this lease has the name by another grant, or waits for it"
	case r.Code == lease.ValueChanged && r.Version == 0:
		return "nothing happened: the lock has no value now; version=0 writes the first one"
	case r.Code == lease.ValueChanged:
		return fmt.Sprintf("nothing happened: the value has version %d now; read it again, and decide anew", r.Version)
	case r.Code == lease.ValuesFull:
		return fmt.Sprintf("the values of all locks may take %d bytes together: delete some that nobody needs, "+
			"or raise max_state_mib, of which they may take a quarter", r.Max)
	case len(p.names) > 1 && r.Code == lease.InvalidLimit:
		return "several locks at once are exclusive: leave out " + r.Param
	case r.Code == lease.InvalidRound:
		return "a round needs one exclusive lock: leave out names, limit and mode"
	case r.Code == lease.InvalidTTL && r.MinTTL > 0:
		return fmt.Sprintf("ttl must be at least %v in this group", r.MinTTL)
	case r.Code == lease.LeaseMismatch && r.Param != "":
		return "this lease was made with another " + r.Param
	case r.Code == lease.LeaseEnded && r.Reason == lease.NotEnded:
		return "no such lease, or it ended long ago"
	}
	return ""
}
