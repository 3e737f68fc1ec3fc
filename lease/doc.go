// Package lease implements sidelock's replicated state machine: leases, locks, elections, their queues, fencing
// tokens and cluster time. It is not intended for use by other modules, and any release may change it.
//
// The package is deterministic. It does not read a clock, perform I/O, start goroutines, range over maps or generate
// random numbers; everything that Apply needs is in the log entry. Replicas that have applied the same entries
// therefore write byte-identical snapshots.
//
// # Resources and claims
//
// A resource (a lock or an election) has holders and a queue of waiters. Each holder or waiter is a claim, and each
// claim belongs to a lease. A single admission rule (admission.go) covers all requests: a request is granted if no
// waiter is ahead of it and both its own holder limit and those of the current holders allow one more holder.
// Exclusive locks, shared locks, semaphores and elections differ only in the parameters of that rule.
//
// # Time
//
// Every Entry carries the cluster time stamped by the Raft leader. Apply processes an entry in the following order,
// an idea taken from juju's core/raftlease:
//   - advance the clock
//   - expire every lease whose deadline has passed, in deadline order
//   - grant resources to waiters
//   - execute the commands
//
// A request is therefore never granted after its own lease has expired.
//
// # Deduplication
//
// Each command carries a session ID and a sequence number (Raft dissertation, section 6.3). A duplicate command has
// no effect, however late it arrives, and receives the result of the original. Client retries are recognized
// separately, by their lease ID.
//
// # Layers
//
// State is built from layers. Each layer is embedded in the one above it and calls only its own methods and those of
// the layers below:
//
//	State      apply.go       Apply and the processing of a command
//	applier    apply.go       one handler per operation: acquire.go, leases.go, release.go, …
//	admission  admission.go   grants, queues and events
//	writer     tables.go      updates to the tables and to derived data
//	dedup      dedup.go       cached results of earlier commands
//	reader     query.go       results and read-only queries
//
// Start reading at State.Apply. State is not safe for concurrent use, except that a Snapshot may be written while
// Apply runs.
package lease
