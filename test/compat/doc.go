// Package compat holds the tests of sidelock with lock clients and schedulers that others wrote,
// and the examples for them. It is a module of its own, so that sidelock does not depend on any of
// them.
package compat
