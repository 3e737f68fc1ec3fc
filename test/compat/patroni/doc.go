// Package patroni runs PostgreSQL under Patroni on a group of sidecars, breaks machines, and checks
// that no acknowledged row is lost. The machines are configured by deploy/patroni/patroni.yml.
// docs/testing.md has the commands.
package patroni
