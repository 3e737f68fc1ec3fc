package metrics

import "github.com/prometheus/client_golang/prometheus"

// maxScrapes is the maximum number of concurrent scrapes; further ones get status 503. One or two Prometheus servers
// never reach it. It bounds the memory that a misconfigured scraper can consume.
const maxScrapes = 8

// MaxNames is the maximum number of resource names used as labels, and of locks whose rounds are exported.
const MaxNames = 100

// Histogram buckets. The last bound of each list is already a very bad value, so that the finite buckets distinguish
// good from bad.
var (
	// Requests range from local reads to the five-second request timeout. Longer requests have waited for a lock, for
	// up to a day.
	requestBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 30, 300, 3600}
	// A commit costs about two fsyncs and a round trip; 10 s covers an election.
	commitBuckets = []float64{.0005, .001, .002, .004, .008, .016, .032, .064, .125, .25, .5, 1, 2, 5, 10}
	// A fast NVMe disk takes 0.1 ms. After 5 s a Raft leader stops sending entries, so that another
	// node can win an election.
	fsyncBuckets = []float64{.0001, .0002, .0005, .001, .002, .005, .01, .02, .05, .1, .25, .5, 1, 2, 5, 10}
	// A batch holds at most 1,024 commands.
	batchBuckets = prometheus.ExponentialBuckets(1, 2, 11)
	// A wait lasts up to 24 h.
	grantWaitBuckets = []float64{.001, .005, .01, .05, .1, .5, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400}
	// A value near 0 means that a lease was renewed just in time. A client that renews every third of its TTL is near
	// 2/3.
	marginBuckets = []float64{.01, .05, .1, .2, .3, .4, .5, .6, .7, .8, .9, 1}
	// Leases should expire at most one second late, plus half a second for each leader change.
	expiryDelayBuckets = []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2, 5, 10, 30, 60}
)
