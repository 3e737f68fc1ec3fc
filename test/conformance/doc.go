// Package conformance tests the clients of all languages with real sidecars and the same faults. It
// is tests alone. sdk/README.md describes the program that each language has. It is not for
// other modules: any release may change it.
package conformance
