// Package compat tests sidelock against third-party lock clients and schedulers, and contains the example adapters
// for them. It is a separate module so that sidelock does not depend on any of them.
package compat
