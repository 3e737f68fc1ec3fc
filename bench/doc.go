// Command bench measures sidelock end to end. It builds the binary, starts real processes with real disks, sends HTTP
// requests to all of them, and prints throughput, latency, CPU time per request and errors.
//
//	go run ./bench -work acquire -clients 256 -nodes 3
//	go run ./bench -failover 30 # outage after each of 30 kills of the Raft leader, with 3 and 5 voters, idle and under load
//	go run ./bench -growth      # how costs scale with the number of locks, sidecars and waiters
//
// The -work flag selects the workload:
//   - acquire: acquire and release, with a new lease each time
//   - pipeline: the same over one pipeline per sidecar
//   - lock: TryLock and Release, with one Go client per sidecar
//   - renew: renew leases that were created in advance
//   - read: linearizable GET of held locks
//   - handover: all clients contend for one lock
//   - idle: CPU time per second and memory of an idle cluster
//   - hold: memory per held lock
//
// With -rate the load is open-loop: requests start on a fixed schedule, and latency is measured from the scheduled
// time so that it includes queueing delay. The peers directory compares sidelock with etcd and plots the scaling
// results.
package main
