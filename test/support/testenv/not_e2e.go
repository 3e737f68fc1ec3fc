//go:build !e2e

package testenv

const e2e = false
