// Package proxies tests that a lock never has two holders, whatever is between a client and its node. It
// runs real proxies, tunnels and firewalls in network namespaces. It contains only tests, which need Linux. The package
// is not intended for use by other modules, and any release may change it.
package proxies
