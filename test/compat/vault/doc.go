// Package vault runs Vault servers with ha_storage "consul" on a group of sidecars, breaks the active
// server, and measures how long until another one is active. docs/testing.md has the command.
//
// It is a module of its own, because Vault has almost 200 dependencies. Versions after 1.14.2 need an SDK
// that is not published. `go mod tidy` would also download what the tests of the dependencies need. After a
// change, run `go list -mod=mod -test -deps .` instead.
package vault
