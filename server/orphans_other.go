//go:build !unix

package server

func reapOrphans() {}
