//go:build !unix

package fdlimit

// Limit returns 0, because this platform has no file descriptor limit to query.
func Limit() int { return 0 }
