// Package metrics defines sidelock's Prometheus metrics. It imports no other sidelock package. It is not intended for use
// by other modules, and any release may change it.
//
// Each package that counts events declares a small recorder interface, which [Metrics] implements. Values that are read
// at scrape time are collected in [Gauges].
//
// Create the metrics with [New], pass a gauge source to [Metrics.SetGaugeSource], and mount [Metrics.Handler].
//
// # Aggregation
//
// A node omits the values that it does not know. There are three kinds of series, and their help text indicates how to
// aggregate them across nodes:
//
//   - Per-node values, such as requests, fsyncs and commit latency. Sum them or view them per node.
//   - Replicated state, such as leases, held locks and waiters. Every replica reports the same value, apart from
//     replication lag. Use max, never sum.
//   - Events in the replicated state, such as a grant or a lease expiry. Every node applies them, but only the Raft
//     leader in whose term they occur counts them, so sum them across nodes. A node that replays its log at startup
//     counts nothing.
//
// Clients cannot choose label values: owners and lease IDs are never labels, and resource names are labels only if an
// operator has selected them (see [New]). The exceptions are the round series (see [MaxJobs]) and the elections in
// [Gauges.Leaderships], whose numbers are limited.
package metrics
