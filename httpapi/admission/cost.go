package admission

// Cost declares what the requests of a route are charged before their handler runs. Each takes a request slot if one
// is available. The zero value is not a valid cost.
type Cost uint8

const (
	// CostRequest is an ordinary request, which is rejected if its caller gets no request slot.
	CostRequest Cost = iota + 1
	// CostEssential is a renewal, a release, a probe or an administrator's remedy. It is never rejected, so that overload
	// does not cost clients their locks.
	CostEssential
	// CostLockMonitor is a read whose rejection a Consul client may take as the loss of its lock, so it is served
	// without a slot. Unlike an essential request, it must not wait indefinitely, or its client would miss a real loss.
	CostLockMonitor
	// CostHold and CostPipeline take a stream slot.
	CostHold
	CostPipeline
	// CostReadPipeline takes one of the slots for read pipelines. Their clients can send plain requests instead, so they
	// must not displace a hold or a watch.
	CostReadPipeline
	// CostEventStream takes a stream slot and a watch.
	CostEventStream
	// CostReport and CostLargeReport reserve memory for a response that is built from this node's own data.
	CostReport
	CostLargeReport
	// CostScrape takes one of the slots for rendering metrics, and needs no request slot.
	CostScrape
)

// IsEssential reports whether a request must be served even if its caller exceeds its share.
func (c Cost) IsEssential() bool { return c == CostEssential }

// MayKeepLock reports whether a client may need the request to keep a lock.
func (c Cost) MayKeepLock() bool {
	return c.IsEssential() || c == CostHold || c == CostPipeline || c == CostLockMonitor
}
