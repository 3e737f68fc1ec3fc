// Package patroni runs PostgreSQL under Patroni on a sidelock cluster, injects machine failures, and checks that no
// acknowledged row is lost. The machines use the configuration in deploy/patroni/patroni.yml. See docs/internals/long-tests.md for
// the commands.
package patroni
