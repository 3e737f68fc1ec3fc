// Package tuning adjusts the process of a node on Linux, so that it costs little CPU time and memory on any host. See
// docs/adr/0021-tune-the-process-at-startup.md.
package tuning
