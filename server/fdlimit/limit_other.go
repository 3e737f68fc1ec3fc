//go:build !unix

package fdlimit

// ProcessLimit returns 0, because this platform has no file descriptor limit to query.
func ProcessLimit() int { return 0 }
