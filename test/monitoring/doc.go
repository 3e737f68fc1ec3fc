// Package monitoring verifies the monitoring configuration in deploy/ against real sidecars. It contains only tests.
//
// The alerts, their unit tests and the Prometheus configuration are checked with promtool. In addition, a Prometheus
// server that scrapes three sidecars under load must return data for every query of the Grafana dashboard and know
// every series that the alerts use. The dashboard's first row and the guide's queries must also return the right values.
//
// A table of scenarios puts real nodes into a state, such as a quorum loss, and checks both what `sidelock status` reports
// and exactly which alerts promtool derives from their scrapes.
//
// Both programs are in Debian's prometheus package. The tests are skipped if they are not on the PATH. The part "rules"
// of .ci/long repeats the tests named TestRules_… on Prometheus 3 and VictoriaMetrics.
package monitoring
