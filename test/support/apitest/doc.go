// Package apitest provides table-driven tests of input validation and authorization. It sends raw bytes over TCP, so
// it can test any server that implements the API, whether backed by a fake node or by a real cluster.
package apitest
