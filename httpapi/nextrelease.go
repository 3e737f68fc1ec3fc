//go:build nextrelease

package httpapi

import "github.com/sidelock/sidelock/lease"

func init() {
	requiredLevel["next"] = lease.NewestLevel()
	routes = append(routes, route{"PUT", "/v1/next/:lease", "next", "the operation of the next release", needsWrite, 0, 0, callNext})
}

func callNext(q *request) *problem {
	out, p := q.execute(lease.Command{Op: lease.OpNext, Lease: q.params.lease})
	if p != nil {
		return p
	}
	return q.reply(toLeaseGrant(&out))
}
