package httpapi

import (
	"cmp"
	"crypto/rand"
	"net/http"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func createLease(req *request) *problem {
	out, p := req.execute(newLeaseCommand(req, lease.OpCreateLease))
	if p != nil {
		return p
	}
	req.out.encode(toLeaseGrant(&out))
	return req.sendJSON(successStatus(&out))
}

func renewLease(req *request) *problem {
	out, p := req.execute(lease.Command{Op: lease.OpRenewLease, Lease: req.params.lease})
	if p != nil {
		return p
	}
	return req.reply(toLeaseGrant(&out))
}

func releaseLease(req *request) *problem {
	if _, p := req.execute(lease.Command{Op: lease.OpRevokeLease, Lease: req.params.lease}); p != nil {
		return p
	}
	return req.reply(&api.LeaseReleaseResponse{Lease: string(req.params.lease), State: "released"})
}

func getLease(req *request) *problem {
	result, p := req.query(lease.Query{Kind: lease.QueryLease, Lease: req.params.lease})
	if p != nil {
		return p
	}
	return req.reply(toLease(req.params.lease, result.Lease))
}

// newLeaseCommand returns a command that creates a lease, or retries its creation.
func newLeaseCommand(req *request, op lease.Op) lease.Command {
	c := lease.Command{
		Op: op, Lease: req.params.lease, Metadata: req.params.metadata,
		Owner: cmp.Or(req.params.owner, req.api.nodeName[0]),
		TTL:   cmp.Or(req.params.ttl, DefaultTTL),
	}
	for _, g := range [...]struct {
		p *param
		g lease.FieldMask
	}{{pLease, lease.FieldLease}, {pOwner, lease.FieldOwner}, {pTTL, lease.FieldTTL}, {pMetadata, lease.FieldMetadata},
		{pRound, lease.FieldRound}, {pValue, lease.FieldValue}} {
		if req.params.given.has(g.p) {
			c.Fields |= g.g
		}
	}
	c.KeyName, c.Quota = req.key.Quota()
	if c.Lease == "" {
		c.Lease = lease.ID(lease.GeneratedIDPrefix + rand.Text()) // 130 random bits
	}
	return c
}

// successStatus returns 201 if the command created something, and 200 otherwise.
func successStatus(out *locks.TimedResult) int {
	if out.Created {
		return http.StatusCreated
	}
	return http.StatusOK
}
