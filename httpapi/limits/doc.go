// Package limits limits what cannot be reserved in advance: the open connections of a sidecar ([ConnLimiter]) and those
// that wait to be served ([FairListener]). Everything else is charged to a budget; see package admission. The package is
// not intended for use by other modules, and any release may change it.
package limits
