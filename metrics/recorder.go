package metrics

// Request records a completed API request with its operation, response code and duration in seconds.
func (m *Metrics) Request(op, code string, seconds float64) {
	m.requests.WithLabelValues(op, code).Inc()
	m.requestSeconds.WithLabelValues(op).Observe(seconds)
}

// Commit records the seconds from proposing a batch to Raft until it is applied, on the Raft
// leader.
func (m *Metrics) Commit(seconds float64) { m.commitSeconds.Observe(seconds) }

// Batch records that a batch of n commands was proposed as one entry.
func (m *Metrics) Batch(n int) { m.batchCommands.Observe(float64(n)) }

// Fsync records the duration of one synchronous disk write in seconds.
func (m *Metrics) Fsync(seconds float64) { m.fsyncSeconds.Observe(seconds) }

// LeaderChange counts a Raft leader change observed by this node. Losing the leader and regaining the same one also
// counts.
func (m *Metrics) LeaderChange() { m.leaderChanges.Inc() }

// MembershipChange counts one change of Raft's configuration that this node made as Raft leader.
func (m *Metrics) MembershipChange(change string) { m.membership.WithLabelValues(change).Inc() }

// Granted counts a grant of a lock or an election. waited is how long the client was queued, in seconds of cluster
// time, or 0 if the resource was free. Only the Raft leader may call it, for entries of its own term.
func (m *Metrics) Granted(kind, name string, waited float64) {
	m.grants.WithLabelValues(kind).Inc()
	if waited > 0 {
		m.grantWait.Observe(waited)
	}
	if m.names[name] {
		m.resourceGrants.WithLabelValues(kind, name).Inc()
	}
}

// GrantEnded counts a grant that expired or was released. Only the Raft leader may call it, for entries of its own
// term.
func (m *Metrics) GrantEnded(kind, name, reason string) {
	m.grantsEnded.WithLabelValues(reason).Inc()
	if m.names[name] {
		m.resourceGrantsEnded.WithLabelValues(kind, name, reason).Inc()
	}
}

// Jeopardy counts one hold of this node that was not renewed within half of its TTL.
func (m *Metrics) Jeopardy() { m.jeopardy.Inc() }

// PipelineRequest counts a request that a client sent through a pipeline.
func (m *Metrics) PipelineRequest() { m.pipelineRequests.Inc() }

// PipelineRejected counts a pipelined request that was rejected because this node or the caller reached a limit.
func (m *Metrics) PipelineRejected() { m.pipelineRejected.Inc() }

// Relayed counts a request that is relayed to the Raft leader through another member.
func (m *Metrics) Relayed() { m.relayed.Inc() }

// RenewalMargin records the fraction of the TTL, from 0 to 1, that remained when a lease was renewed. Only the Raft
// leader may call it, for entries of its own term.
func (m *Metrics) RenewalMargin(ratio float64) { m.renewalMargin.Observe(ratio) }

// ExpiryDelay records the time between a lease's deadline and its actual expiry, in seconds of cluster time. Only the
// Raft leader may call it, for entries of its own term.
func (m *Metrics) ExpiryDelay(seconds float64) { m.expiryDelay.Observe(seconds) }
