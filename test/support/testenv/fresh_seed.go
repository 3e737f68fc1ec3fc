//go:build e2e || long

package testenv

const freshSeed = true
