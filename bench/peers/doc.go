// Command peers benchmarks sidelock against etcd on this machine. Each system runs as three real processes with
// default settings and real disks, and the load is spread over all three.
//
//	cd bench/peers && go run . -results                    # all workloads; writes bench/RESULTS.md
//	cd bench/peers && go run . -growth                     # sidelock only; draws bench/growth.svg
//	cd bench/peers && go run . -work acquire -clients 64   # one measurement of etcd
//
// It builds the version of etcd that go.mod requires. The command is a separate module so that sidelock does not
// depend on etcd.
//
// The -work flag selects a workload:
//   - acquire: put if absent with an existing lease, then delete
//   - fresh: grant a new lease, put if absent, then revoke
//   - renew: unary keepalives for 10,000 leases
//   - read: linearizable gets
//   - handover: all clients contend for one etcd mutex
//   - idle: no load
//   - hold: hold 100,000 locks and measure their memory
//   - failover: kill the leader
package main
