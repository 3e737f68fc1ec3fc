// Package smoke holds the one test of the default suite that runs a real three-node cluster. It
// needs only Go. The end-to-end suite in test/e2e covers many more faults.
package smoke
