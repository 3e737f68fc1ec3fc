package metrics

import "github.com/prometheus/client_golang/prometheus"

// Histogram buckets. Each list extends to a value that clearly indicates a problem, so that healthy and unhealthy
// observations fall into different buckets.
var (
	// Request durations range from local reads to the request timeout of five seconds. A request takes longer only if
	// it waits for a lock, which it may do for up to a day.
	requestBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 30, 300, 3600}
	// A commit normally takes about two fsyncs and a network round trip. The largest bucket covers a Raft election.
	commitBuckets = []float64{.0005, .001, .002, .004, .008, .016, .032, .064, .125, .25, .5, 1, 2, 5, 10}
	// An fsync takes 0.1 ms on a fast NVMe disk. If one takes 5 s, the Raft leader stops sending entries so that
	// another node can take over.
	fsyncBuckets = []float64{.0001, .0002, .0005, .001, .002, .005, .01, .02, .05, .1, .25, .5, 1, 2, 5, 10}
	// A batch holds at most 1,024 commands.
	batchSizeBuckets = prometheus.ExponentialBuckets(1, 2, 11)
	// Without its time in the queue, an acquire takes one commit, or up to the request timeout during a failover.
	acquireBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}
	// A client may wait for a lock for up to 24 h, and few jobs hold one for longer.
	waitAndHoldBuckets = []float64{.001, .005, .01, .05, .1, .5, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400}
	// The renewal margin is the fraction of the TTL that was left at a renewal. It is near 2/3 for a client that renews
	// after each third of its TTL, and near 0 if the lease had almost expired.
	renewalMarginBuckets = []float64{.01, .05, .1, .2, .3, .4, .5, .6, .7, .8, .9, 1}
	// Leases should expire at most one second late, plus half a second for each leader change.
	expiryDelayBuckets = []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2, 5, 10, 30, 60}
)
