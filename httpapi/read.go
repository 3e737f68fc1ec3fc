package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sidelock/sidelock/httpapi/consul"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The size of a result is not known before it is read, and reserving the maximum for every read would allow only a few
// at a time. Each query therefore says how much its request has reserved. If the result is larger, the state machine
// leaves it out, and the request starts over with a larger reservation.

// readSize is one step of that escalation.
type readSize struct {
	resultBytes   int // limit on the total [lease.QueryResult.Size]
	reservedBytes int // also covers the copies that are made while a result is decoded and encoded
}

var (
	smallRead  = readSize{lease.SmallResultBytes, 0}           // covered by the request slot
	mediumRead = readSize{64 << 10, 256 << 10}                 // fits any value
	largeRead  = readSize{lease.MaxPageBytes * 5 / 4, 4 << 20} // fits any single query
	// hugeRead is for lists that consist of several queries. They enforce their own limits.
	hugeRead = readSize{1 << 30, consul.MaxListBytes}

	readSizes = []readSize{smallRead, mediumRead, largeRead, hugeRead}
)

// errResultTooLarge means that the results of a read exceed its reservation.
var errResultTooLarge = errors.New("the result exceeds the reserved memory")

// read calls run, which reads the data for one response with the given function and returns its errors. run may be called
// several times, and must start over each time. The memory stays reserved until the response is encoded or the
// request reads again.
func (req *request) read(ctx context.Context, run func(locks.QueryFunc) error) error {
	reads := req.api.budgets.reads
	req.building.Release()
	sizes := readSizes
	// While memory is plentiful, start with a large reservation, which saves a large read two round trips.
	if reads.Used() < reads.Limit()/2 {
		if req.building = reads.TryReserve(req.caller, largeRead.reservedBytes); req.building != nil {
			sizes = sizes[slices.Index(sizes, largeRead):]
		}
	}
	for _, size := range sizes {
		if size != smallRead && req.building.Budget() == nil {
			var p *problem
			if req.building, p = req.reserve(ctx, reads, size.reservedBytes); p != nil {
				return p
			}
		}
		if err := req.readAtMost(size.resultBytes, run); !errors.Is(err, errResultTooLarge) {
			return err
		}
		req.building.Release()
	}
	return errResultTooLarge
}

// readAtMost calls run once. Its queries fail with errResultTooLarge once their results exceed maxBytes in total.
func (req *request) readAtMost(maxBytes int, run func(locks.QueryFunc) error) error {
	return run(func(ctx context.Context, q lease.Query, c locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
		defer cancel()
		q.MaxBytes = max(1, maxBytes)
		result, info, err := req.api.node.Query(ctx, q, c)
		size := result.Size()
		if result.TooLarge || size > q.MaxBytes {
			return lease.QueryResult{}, info, errResultTooLarge
		}
		maxBytes -= size
		if size > mediumRead.resultBytes {
			req.api.garbage.CollectIfNeeded()
		}
		return result, info, err
	})
}

// query is [request.read] for a single query.
func (req *request) query(ctx context.Context, q lease.Query, c locks.Consistency) (
	result lease.QueryResult, info locks.ReadInfo, err error) {
	err = req.read(ctx, func(query locks.QueryFunc) error {
		result, info, err = query(ctx, q, c)
		return err
	})
	return result, info, err
}

// blockingQuery is like [request.query], but first waits for a change; see [locks.Service.BlockingQuery]. It reserves no
// memory while it waits.
func (req *request) blockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
	wait time.Duration) (lease.QueryResult, locks.ReadInfo, error) {
	req.building.Release()
	q.MaxBytes = smallRead.resultBytes
	result, info, err := req.api.node.BlockingQuery(ctx, q, c, after, wait)
	if result.TooLarge {
		return req.query(ctx, q, c)
	}
	return result, info, err
}
