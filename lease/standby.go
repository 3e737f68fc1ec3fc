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
