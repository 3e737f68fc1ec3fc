// Package vault runs Vault servers with ha_storage "consul" on a sidelock cluster, injects faults into the active
// server, and measures the failover time. See docs/internals/long-tests.md for the command.
//
// It is a separate module because Vault has almost 200 dependencies. Vault versions after 1.14.2 require an
// unpublished SDK. After changing go.mod, run `go list -mod=mod -test -deps .` instead of `go mod tidy`, which would
// also download everything that the dependencies' tests need.
package vault
