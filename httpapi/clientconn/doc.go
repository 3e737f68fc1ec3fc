// Package clientconn provides the listeners and connections beneath the HTTP API. The connections record how they were
// closed ([ClosedByPeer]), serve TLS ([Certificate]), and limit what a client may send before it is authenticated.
//
// The package also limits what cannot be reserved in advance: the open connections of a sidecar ([ConnLimiter]) and those
// that wait to be served ([FairListener]). Everything else is charged to a budget; see package admission.
//
// The package is not intended for use by other modules, and any release may change it.
package clientconn
