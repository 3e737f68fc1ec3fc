// Package server runs one sidecar: it builds the parts from the configuration, connects them, and
// stops them in order.
// It is not for other modules: any release may change it.
package server
