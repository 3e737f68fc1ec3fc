// Package consul tests Consul's lock clients against a group of sidecars: its Go client and
// python-consul.
package consul
