// Package lease implements the replicated state machine of sidelock: leases, locks, elections,
// their queues, fencing tokens and cluster time. It is not for other modules: any release may
// change it.
//
// The package is pure. It reads no clock, does no I/O, starts no goroutine, ranges over no map and
// draws no random number. Everything that Apply needs is in the entry. Replicas that applied the
// same entries therefore write equal snapshots, byte for byte.
//
// # One mechanism
//
// A name (a lock or an election) has holders and a queue. Each holder and each waiter is a place,
// and belongs to a lease. One admission rule (admission.go) covers every request. A request is
// granted if nobody is ahead of it in the queue and the limits allow one more holder. The limits
// are its own and those of all holders. Exclusive locks, shared locks, semaphores and elections are
// settings of that rule.
//
// # Time
//
// Every Entry carries cluster time, stamped by the Raft leader. Apply works in this order, an idea
// from juju's core/raftlease:
//
//   - advance the clock
//   - end every lease whose deadline has passed, in the order of deadlines
//   - admit waiters
//   - run the commands
//
// A request is therefore never granted after its own lease has expired.
//
// # Duplicates
//
// A command carries the identity of its sidecar session (Raft dissertation, section 6.3). A
// duplicate has no effect, however late it arrives, and gets the result of the first copy. Callers
// retry requests with the same lease ID, by which the state machine recognizes them.
//
// # Layers
//
// State is built of layers. Each layer is embedded in the one above it, and calls only itself and
// those below:
//
//	State      apply.go       Apply, and the life of a command
//	commands   apply.go       one handler for each operation: acquire.go, leases.go, release.go, …
//	admission  admission.go   who holds a name, who waits, and the events
//	records    tables.go      changes of the tables, and what is derived from them
//	dedup      dedup.go       the results of earlier commands
//	view       query.go       results and read-only queries
//
// Start reading at State.Apply. State is not safe for concurrent use, except that a Snapshot may be
// written while Apply runs.
package lease
