package httpapi

import (
	"cmp"
	"crypto/rand"
	"net/http"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func createLease(q *call) *problem {
	out, p := q.do(newLease(q, lease.OpCreateLease))
	if p != nil {
		return p
	}
	q.out.value(leaseGrant(&out))
	return q.answer(statusOf(&out))
}

func renewLease(q *call) *problem {
	out, p := q.do(lease.Command{Op: lease.OpRenewLease, Lease: q.v.lease})
	if p != nil {
		return p
	}
	return q.reply(leaseGrant(&out))
}

func releaseLease(q *call) *problem {
	if _, p := q.do(lease.Command{Op: lease.OpRevokeLease, Lease: q.v.lease}); p != nil {
		return p
	}
	return q.reply(&api.LeaseReleased{Lease: string(q.v.lease), State: "released"})
}

func getLease(q *call) *problem {
	answer, p := q.query(lease.Query{Kind: lease.QueryLease, Lease: q.v.lease})
	if p != nil {
		return p
	}
	return q.reply(leaseState(q.v.lease, answer.Lease))
}

// newLease returns a command that creates a lease, or repeats its creation.
func newLease(q *call, op lease.Op) lease.Command {
	c := lease.Command{
		Op: op, Lease: q.v.lease, Metadata: q.v.metadata,
		Owner: cmp.Or(q.v.owner, q.api.nodeName[0]),
		TTL:   cmp.Or(q.v.ttl, DefaultTTL),
	}
	for _, g := range [...]struct {
		p *param
		g lease.Given
	}{{pLease, lease.GivenLease}, {pOwner, lease.GivenOwner}, {pTTL, lease.GivenTTL}, {pMetadata, lease.GivenMetadata},
		{pRound, lease.GivenRound}, {pValue, lease.GivenValue}} {
		if q.v.given.has(g.p) {
			c.Given |= g.g
		}
	}
	c.Account, c.Quota = q.key.Quota()
	if c.Lease == "" {
		c.Lease = lease.ID(lease.MadePrefix + rand.Text()) // 130 random bits
	}
	return c
}

// statusOf returns 201 if the command has created something, and 200 otherwise.
func statusOf(out *locks.Outcome) int {
	if out.Created {
		return http.StatusCreated
	}
	return http.StatusOK
}
