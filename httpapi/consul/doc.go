// Package consul implements the subset of Consul's HTTP API that clients use for locks and small values. Package
// httpapi routes and admits the requests and sends the responses. A [RequestContext] reaches the cluster through its
// [Sidecar]. The package is not intended for use by other modules, and any release may change it.
//
// A [Session] is an explicit lease, and a [Grant] is the Consul-specific data stored with that lease's claim on a
// lock. Consul clients do not track when their session expires, so the lease outlasts the requested TTL by the
// lock-delay. The client learns that it has lost the lock when only the lock-delay remains, and no other client is
// granted the lock until that has passed. Clients that ask for no lock-delay get twice their TTL, as in Consul.
package consul
