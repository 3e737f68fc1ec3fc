//go:build !linux

package cli

const nodeIsDevelopmentOnly = true // see ADR 33
