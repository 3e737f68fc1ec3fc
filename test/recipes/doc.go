// Package recipes runs the programs in examples/, and what the documentation shows of them, of the
// tour and of streams. It is tests alone.
//
// A block of a page that begins with "```console live" is a terminal: a bash gets what follows "$
// ", and the lines that follow must come out, in this order, from it or from what it runs in the
// background ([terminal]). Each terminal has a copy of examples/. All terminals of a page share a
// group of three sidecars; the page's ports and data directory lead to theirs. match_test.go says
// what may differ between the page and the output. faults_test.go and ends_test.go add faults that
// a page cannot show.
//
// The tests that run commands have the build tag e2e. They need bash, curl, jq, python3, setpriv, setsid, timeout and PostgreSQL's programs. Those of the
// clients need node and java.
package recipes
