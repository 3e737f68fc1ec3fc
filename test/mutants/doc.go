// Package mutants holds the mutation tests. A mutant is a small, deliberate bug, together with the
// tests that must catch it.
//
//	go test -tags long ./test/mutants -run TestMutants -timeout 2h   # all of them
//	go test -tags long ./test/mutants -run TestMutants/lifo          # one
//
// Mutants are applied with the go command's -overlay flag, so the source tree is never modified.
// The default test suite only checks that every mutant still applies to the code.
package mutants
