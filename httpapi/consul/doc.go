// Package consul implements the subset of Consul's HTTP API that clients use for locks and small values. Package
// httpapi routes and admits the requests and sends the responses. A [RequestContext] reaches the cluster through its
// [Backend]. The package is not intended for use by other modules, and any release may change it.
//
// A [Session] is implemented as an explicit lease, and a KV key as a lock with its value. When a session acquires a
// key, the Consul-specific data is stored with the lease's claim as a [HolderInfo].
//
// Consul clients do not track when their session expires. They keep working until they are notified, so they need a
// safety margin. The lease's TTL is therefore the session's TTL plus the lock-delay. When only the lock-delay remains,
// the session "expires for its client": it is reported as invalid, but no other client is granted the lock until the
// lease itself expires. Clients that ask for no lock-delay get twice their TTL, as in Consul.
package consul
