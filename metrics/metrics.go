package metrics

import (
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Metrics holds the metrics of one node. Its methods are safe for concurrent use and do not block. Methods that
// record an event allocate only for new label values.
type Metrics struct {
	registry *prometheus.Registry
	source   atomic.Pointer[func() Gauges]
	names    map[string]bool // resource names used as labels; read-only

	requests            *prometheus.CounterVec
	requestSeconds      *prometheus.HistogramVec
	commitSeconds       prometheus.Histogram
	batchCommands       prometheus.Histogram
	fsyncSeconds        prometheus.Histogram
	leaderChanges       prometheus.Counter
	membership          *prometheus.CounterVec
	grants              *prometheus.CounterVec
	grantWait           prometheus.Histogram
	grantsEnded         *prometheus.CounterVec
	renewalMargin       prometheus.Histogram
	expiryDelay         prometheus.Histogram
	jeopardy            prometheus.Counter
	relayed             prometheus.Counter
	pipelineRequests    prometheus.Counter
	pipelineRejected    prometheus.Counter
	resourceGrants      *prometheus.CounterVec
	resourceGrantsEnded *prometheus.CounterVec
}

// New creates the metrics and registers them with reg, along with the Go runtime and process collectors. versions
// provides the labels of sidelock_build_info, and names lists the locks and elections that get their own series. New
// panics if reg already has a metric with the same name, so each node needs its own registry.
func New(reg *prometheus.Registry, versions map[string]string, names []string) *Metrics {
	m := newInstruments(reg)
	reg.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: namespace, Name: "build_info",
			Help: "Versions that this node runs; the value is always 1.", ConstLabels: versions,
		}, func() float64 { return 1 }),
		gaugeCollector{m},
	)
	m.initSeries(names)
	return m
}

// SetGaugeSource sets the function that provides the gauges for subsequent scrapes. source must return promptly using
// only local data, and may be called concurrently. Until a source is set, the gauge series are absent rather than
// zero, because a node that is still opening its storage does not know whether there is a Raft leader.
func (m *Metrics) SetGaugeSource(source func() Gauges) { m.source.Store(&source) }

// Handler serves the registry in the Prometheus text format, or in OpenMetrics on request.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{
		// If one collector fails, the others are served, because they matter in an incident. The
		// failure is counted in promhttp_metric_handler_errors_total.
		ErrorHandling:       promhttp.ContinueOnError,
		Registry:            m.registry,
		MaxRequestsInFlight: maxScrapes,
		EnableOpenMetrics:   true,
	})
}

// initSeries creates the series with known labels at 0, so that rates include the first event.
func (m *Metrics) initSeries(names []string) {
	for _, change := range []string{"added", "promoted", "demoted", "removed"} {
		m.membership.WithLabelValues(change)
	}
	reasons := []string{"expired", "released", "disconnected", "force_released"}
	for _, reason := range reasons {
		m.grantsEnded.WithLabelValues(reason)
	}
	for _, kind := range []string{"lock", "election"} {
		m.grants.WithLabelValues(kind)
		for _, name := range names {
			m.names[name] = true
			m.resourceGrants.WithLabelValues(kind, name)
			for _, reason := range reasons {
				m.resourceGrantsEnded.WithLabelValues(kind, name, reason)
			}
		}
	}
}

const namespace = "sidelock"

// These help text suffixes explain how to aggregate a series across nodes. A series with neither describes a single
// node.
const (
	helpUseMax = " The same on every node: take max, not sum."
	helpUseSum = " Counted by the Raft leader only: sum over nodes."
)

func newInstruments(reg *prometheus.Registry) *Metrics {
	factory := promauto.With(reg)
	return &Metrics{
		registry: reg,
		names:    map[string]bool{},

		requests: factory.NewCounterVec(counterOpts("requests_total",
			"API requests, by operation and result code. `client_gone`: the client disconnected before the response."),
			[]string{"op", "code"}),
		requestSeconds: factory.NewHistogramVec(histogramOpts("request_duration_seconds",
			"Request latency in seconds, including time spent queued.", requestBuckets),
			[]string{"op"}),
		commitSeconds: factory.NewHistogram(histogramOpts("commit_duration_seconds",
			"Seconds to commit and apply a batch, on the Raft leader.", commitBuckets)),
		batchCommands: factory.NewHistogram(histogramOpts("batch_commands",
			"Commands per log entry, on the Raft leader.", batchBuckets)),
		fsyncSeconds: factory.NewHistogram(histogramOpts("fsync_duration_seconds",
			"Seconds per synced disk write.", fsyncBuckets)),
		leaderChanges: factory.NewCounter(counterOpts("raft_leader_changes_total",
			"Raft leader changes seen by this node. Losing a leader and electing a new one count as two changes. "+
				"A node that sees more changes than its peers has an unreliable network link.")),
		membership: factory.NewCounterVec(counterOpts("membership_changes_total",
			"Members that this node, as Raft leader, added, promoted, demoted or removed."), []string{"change"}),
		grants: factory.NewCounterVec(counterOpts("grants_total",
			"Grants of locks and elections."+helpUseSum), []string{"kind"}),
		grantWait: factory.NewHistogram(histogramOpts("grant_wait_seconds",
			"Seconds that clients waited for a lock or an election, if it was not free."+helpUseSum, grantWaitBuckets)),
		grantsEnded: factory.NewCounterVec(counterOpts("grants_ended_total",
			"Lock and election grants that have ended, by reason."+helpUseSum), []string{"reason"}),
		renewalMargin: factory.NewHistogram(histogramOpts("renewal_margin_ratio",
			"Fraction of the TTL remaining at renewal. Near 0, the lease had almost expired."+helpUseSum, marginBuckets)),
		expiryDelay: factory.NewHistogram(histogramOpts("expiry_delay_seconds",
			"Seconds between a lease's deadline and its actual expiry."+helpUseSum, expiryDelayBuckets)),
		jeopardy: factory.NewCounter(counterOpts("jeopardy_total",
			"Number of times that a hold went unrenewed for half of its TTL.")),
		pipelineRequests: factory.NewCounter(counterOpts("pipeline_requests_total", "Lines that clients sent through pipelines.")),
		pipelineRejected: factory.NewCounter(counterOpts("pipeline_requests_rejected_total",
			"Pipelined requests rejected because this node or the caller had too many outstanding.")),
		relayed: factory.NewCounter(counterOpts("relayed_requests_total",
			"Requests relayed through another member because the Raft leader was unreachable from this node.")),
		resourceGrants: factory.NewCounterVec(counterOpts("resource_grants_total",
			"Grants of names in --metrics-names."+helpUseSum), []string{"kind", "name"}),
		resourceGrantsEnded: factory.NewCounterVec(counterOpts("resource_grants_ended_total",
			"Ended grants of names in --metrics-names, by reason."+helpUseSum), []string{"kind", "name", "reason"}),
	}
}

func counterOpts(name, help string) prometheus.CounterOpts {
	return prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}
}

func histogramOpts(name, help string, buckets []float64) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: buckets}
}
