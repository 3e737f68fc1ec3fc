// Package lint checks the project's own source rules in an ordinary Go test: which packages may import which, what
// the replicated state machine must not do, and whether the tests and links mentioned in the documentation exist.
// Forbidden calls and size limits for files and functions are configured in .golangci.yaml instead.
//
// [rules] lists all rules. Each is a function that inspects a [sourceTree] and reports findings. The allowed imports
// are defined in imports.go, and samples_test.go has sample violations that each rule must detect.
package lint
