// Package mutants holds the mutation tests. A mutant is a small, deliberate bug that breaks a numbered guarantee or
// removes a Raft workaround, together with the tests that must catch it.
//
//	go test -tags long ./test/mutants -v -timeout 2h              # all of them, as .ci/long does
//	go test -tags long ./test/mutants -run TestMutants/guarantee-05
//	go test -tags long ./test/mutants -run TestMutants/commit-index
//
// Mutants are applied with the go command's -overlay flag, so the source tree is never modified. They quote the source,
// and no other suite checks them. If a refactoring has changed the quoted code, update the mutant when it fails here.
package mutants
