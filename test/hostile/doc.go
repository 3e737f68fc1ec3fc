// Package hostile tests a cluster of real sidecars against misbehaving and malicious clients. It contains only tests.
//
// The catalog in catalog_linux_test.go lists the abusive behaviors. During each of them, other clients must keep
// their locks, health probes must succeed, and every sidecar must stay within 256 MiB of memory. To
// test another behavior, add an entry to the catalog. keys_linux_test.go has a second catalog, in which two API keys
// attack a third through a follower and a proxy. The loads in memory_linux_test.go take longer, and also need the build
// tag long.
//
// The attacks saturate the CPUs, and are weaker if they have to share them. Run this package alone, and pass -timing to
// enforce the limit on response times.
package hostile
