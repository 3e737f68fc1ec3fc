// Package hostile runs a group of real sidecars against careless and hostile clients. It is for
// tests only.
//
// The catalogue in catalogue_linux_test.go lists what such clients do. During each behaviour, other
// clients must keep their locks, probes must be answered, and each sidecar must stay within the
// memory limit of deploy/. To test another behaviour, add an entry to the catalogue.
package hostile
