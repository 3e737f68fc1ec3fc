package linearizability

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

// The holders in the histories below, in the order of their tokens.
var holderA, holderB, holderC = Holder{"a", 1}, Holder{"b", 2}, Holder{"c", 3}

func share(h Holder, limit int) Operation {
	op := acquire(h.Lease, h.Token)
	op.Request.Limit = limit
	return op
}

func lockHeld(limit int, holders ...Holder) Operation {
	op := share(Holder{Lease: "rejected"}, limit).fails(api.CodeLockHeld)
	op.Response.Holders = holders
	return op
}

func list(holders ...Holder) Operation {
	return Operation{Request: Request{Kind: ListHolders}, Response: Response{Holders: holders}}
}

func (op Operation) waiting() Operation      { op.Request.Wait = time.Second; return op }
func (op Operation) behindWaiter() Operation { op.Response.QueueLength = 1; return op }

func TestSemaphore_TooManyHolders_IsRejected(t *testing.T) {
	a, b, c := share(holderA, 2), share(holderB, 2), share(holderC, 2)
	full := lockHeld(2, holderA, holderB)
	checkViolations(t, map[string]violation{
		"same limit":        {inOrder(a, b), full, c},
		"limit of a holder": {inOrder(a, share(holderB, 3)), lockHeld(3, holderA, holderB), share(holderC, 3)},
		"own limit":         {inOrder(a), b, share(holderB, 1)},
		"concurrent grants": {inOrder(a.during(1, 9), b.during(1, 9)), full.during(1, 9), c.during(1, 9)},
		"before the TTL":    {inOrder(a.during(0, 1), b), c.during(998, 1000), c.during(998, 999)},
		"only one expired":  {inOrder(a, b.during(500, 501)), c.during(1100, 1101), share(holderC, 1).during(1100, 1101)},
		"waiter granted before the release": {inOrder(a, b, release("a").during(50, 51)),
			c.waiting().during(10, 60), c.waiting().during(10, 40)},
		"waiter granted before the expiry": {inOrder(a, b.during(500, 501), c.waiting().during(600, 1200)),
			list(holderB, holderC).during(1100, 1101), list(holderB, holderC).during(700, 701)},
	})
}

func TestSemaphore_TokensOutOfOrder_IsRejected(t *testing.T) {
	a, b, c := share(holderA, 2), share(holderB, 2), share(holderC, 2)
	checkViolations(t, map[string]violation{
		"smaller token":   {inOrder(b), c, a},
		"same token":      {inOrder(b), c, share(Holder{"c", 2}, 2)},
		"after a release": {inOrder(b, release("b")), c, a},
		"waiter that arrived first but was granted last": {inOrder(share(holderB, 1).during(5, 6), release("b")),
			c.waiting().during(1, 20), a.waiting().during(1, 20)},
	})
}

func TestSemaphore_WrongResponse_IsRejected(t *testing.T) {
	a, b := share(holderA, 2), share(holderB, 2)
	full := lockHeld(2, holderA, holderB)
	checkViolations(t, map[string]violation{
		"lock_held below the limit": {inOrder(a), lockHeld(2, holderA).behindWaiter(), lockHeld(2, holderA)},
		"lock_held despite a wait":  {inOrder(a, b), full, full.waiting()},
		"lock_held omits a holder":  {inOrder(a, b), full, lockHeld(2, holderA)},
		"timeout without a wait":    {inOrder(a), b.waiting().fails(api.CodeWaitTimeout), b.fails(api.CodeWaitTimeout)},
		"unexpected error":          {inOrder(a), b.waiting(), b.waiting().fails("internal")},
		"read misses a grant":       {inOrder(a, b), list(holderA, holderB), list(holderA)},
		"read misses a release":     {inOrder(a, b, release("a")), list(holderB), list(holderA, holderB)},
		"lease ended early": {inOrder(a),
			release("a").fails(api.CodeLeaseEnded).during(1100, 1101), release("a").fails(api.CodeLeaseEnded)},
	})
}

func TestSemaphore_FailedAcquire_MayHaveHeldLock(t *testing.T) {
	a, b, c := share(holderA, 2), share(Holder{Lease: "b"}, 2).waiting().during(10, 100), share(holderC, 2)
	both := list(holderA, holderB).during(20, 21)
	for _, failed := range []Operation{b.unknown(), b.fails(api.CodeWaitTimeout), b.fails(api.CodeLeaseEnded)} {
		t.Run(failed.Response.Outcome(), func(t *testing.T) {
			checkViolations(t, map[string]violation{
				"not before it was sent": {inOrder(a, failed), both, both.during(5, 6)},
				"not above the limit":    {inOrder(share(holderA, 1), failed), list(holderA), both},
				"uses up its token":      {inOrder(a, failed, both), c, share(Holder{"c", 2}, 2)},
				"does not come back":     {inOrder(a, failed, both, list(holderA)), list(holderA), both.during(30, 31)},
				"frees no other slot":    {inOrder(a, failed), c, share(holderC, 1)},
			})
		})
	}
	checkViolations(t, map[string]violation{
		"only an unknown outcome is granted late": {inOrder(a, list(holderA).during(200, 201), list(holderA, holderB)),
			b.unknown(), b.fails(api.CodeWaitTimeout)},
	})
}

func TestSemaphore_UnknownRelease_MayApplyLateOrNever(t *testing.T) {
	a, b, c := share(holderA, 2), share(holderB, 2), share(holderC, 2)
	lost := release("a").unknown().during(50, 51)
	checkViolations(t, map[string]violation{
		"never":                  {inOrder(a, b, lost), list(holderA, holderB), list(holderA)},
		"late":                   {inOrder(a, b, lost, list(holderA, holderB)), c, share(holderC, 1)},
		"not before it was sent": {inOrder(a, b, lost), c, c.during(40, 41)},
	})
}

// A search over the subsets of the unknown outcomes would not finish.
func TestSemaphore_ManyUnknownOutcomes_IsDecided(t *testing.T) {
	var ops []Operation
	for token := uint64(1); token < 200; token += 2 {
		known, listed := Holder{fmt.Sprint("known-", token), token}, Holder{fmt.Sprint("listed-", token), token + 1}
		unlisted := Holder{Lease: fmt.Sprint("unlisted-", token)}
		ops = append(ops, share(known, 2), share(listed, 2).unknown(), share(unlisted, 2).unknown(),
			list(known, listed), release(known.Lease).unknown())
	}
	checkViolations(t, map[string]violation{"reused token": {ops, share(Holder{"a", 201}, 2), share(Holder{"a", 200}, 2)}})
}
