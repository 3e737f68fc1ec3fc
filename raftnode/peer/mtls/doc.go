// Package mtls authenticates and encrypts peer connections with mutual TLS 1.3. It implements [peer.Security].
//
// A [Manager] loads its credentials from one of two sources. Both yield this node's certificate and the CAs that it
// accepts.
//   - A shared secret file for the whole cluster (secret.go). Every node derives the same CA from each secret
//     (derive.go), so nodes with the same secret accept each other's certificates. A node issues its own certificate
//     from the first secret's CA and accepts the CAs of all secrets. These certificates do not name a node, because
//     any node with the secret could issue any name.
//   - Certificates supplied by the operator (certificates.go). Each names its cluster, and optionally its node, in a
//     URI of the form sidelock://CLUSTER/NODE (verify.go). The CA may also issue certificates for other purposes;
//     only those of this node's cluster are accepted.
//
// Files are reloaded when they change (credentials.go). The new credentials apply to new connections, and [peer.Mux]
// closes the existing connections that they no longer allow. If a file cannot be used, the old credentials stay in
// effect and the reason is logged.
//
// Every rejection is reported on both sides with its cause and a remedy (verify.go, explain.go). Only the rejecting
// side knows the exact cause. The other side receives a one-byte TLS alert, so its message lists the possible causes
// and refers to the rejecting side's log.
//
// Start with [FromSecret] or [FromCertificates].
package mtls
