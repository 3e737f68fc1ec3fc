// Package limits limits what cannot be reserved in advance: the open connections of a sidecar ([ConnLimiter]), those
// that wait to be served ([FairListener]), and the garbage of large responses ([GarbageLimiter]). Everything else is
// charged to a budget; see package admission. The package is not intended for use by other modules, and any release may
// change it.
package limits
