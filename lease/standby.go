package lease

// A response to a standby reports a deadline, which the lease must then keep. A campaign that waits for the leadership gets
// no response while it is queued, and its client may not even know the lease ID. If its sidecar crashed, nobody could
// resign it, and it would later block the election for its whole TTL.
//
// Such a candidate is therefore treated like a waiter for a lock: its lease lasts at most WaiterTTL, and the sidecar keeps
// renewing it. It gets its full TTL from the first command whose result may reach the client, and keeps it from then on.

// withholdsDeadline reports whether the client receives no result of c that describes a standby. The deadline of an
// explicit lease is known in any case.
func (c *Acquire) withholdsDeadline() bool {
	return c.Kind == KindElection && c.SpecifiedFields&FieldWait != 0 && !c.IsHold && !c.Lease.IsExplicit()
}

// recordCandidateRenewal records that the client has renewed a candidacy with a request of its own, which reports a
// deadline.
func (s *stateWriter) recordCandidateRenewal(cl *claim) {
	standbyRenewed := cl.standbyRenewed || s.featureLevel >= Level2 && cl.state() == ClaimWaiting
	if !cl.campaignRenewed || cl.deadlineWithheld || cl.standbyRenewed != standbyRenewed {
		cl.campaignRenewed, cl.deadlineWithheld, cl.standbyRenewed = true, false, standbyRenewed
		s.claims.Set(cl.id, *cl)
	}
}

// isRenewedStandby reports whether a client may rely on the deadline of a renewal that it made as a standby. A late
// Disconnect of its campaign must not remove the candidate then, even if it has been elected since.
func (s *stateReader) isRenewedStandby(r *leaseRecord, cl *claim) bool {
	return cl.standbyRenewed && r.protectedDeadline() > s.clock
}
