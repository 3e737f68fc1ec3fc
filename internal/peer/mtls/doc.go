// Package mtls decides which peers a node accepts, and encrypts their connections with TLS 1.3
// and certificates on both sides. It implements [peer.Security].
//
// A [Trust] has one of two sources. Both produce [terms]: this node's certificate, and the CAs
// that it accepts.
//
//   - One secret file for the whole group (secret.go). Each secret gives a CA (derive.go),
//     which is the same on every node. So nodes with the same secret accept each other's
//     certificates. A node issues its own certificate with the CA of the first secret, and
//     accepts the CAs of all. These certificates name no node, because every node with the
//     secret could issue any name.
//   - Your own certificates (certificates.go). Each names its cluster, and may name its node,
//     as a URI: sidelock://CLUSTER/NODE (judge.go). The CA may also issue certificates for other
//     purposes. Only those of the own cluster are accepted.
//
// Changed files are read again (trust.go). New terms apply to new connections. The port then
// closes the connections that the new terms do not allow. If a file cannot be used, the old
// terms stay in effect, and the log says why.
//
// Each refusal gives the cause and a remedy, on both sides (judge.go, explain.go). The side
// that refuses knows the cause. The other side gets only an alert of one byte, so its message
// lists possible causes and refers to the log of the first side.
//
// Begin with [FromSecret] or [FromCertificates].
package mtls
