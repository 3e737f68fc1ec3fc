// Package consul tests two Consul clients, the official Go client and python-consul, against a sidelock cluster.
package consul
