// Package server runs a sidelock node. It builds the components from the configuration, wires them together, and
// shuts them down gracefully. It is not intended for use by other modules, and any release may change it.
package server
