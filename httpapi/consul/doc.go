// Package consul implements the calls of Consul's HTTP API for locks and small values. Package
// httpapi routes and admits them, and sends their answers. A [Call] acts through its [Sidecar]. It
// is not for other modules: any release may change it.
//
// A [Session] is an explicit lease, and a [Grant] is what the place of that lease at a lock
// remembers for Consul's clients. Consul's clients do not know when their session ends. So the
// lease lasts longer than the TTL that the client asked for, by the lock-delay: the client hears
// that the lock is lost when only the lock-delay is left, and nobody else is granted the lock
// before it has passed. Clients that want no lock-delay get twice their TTL, as in Consul.
package consul
