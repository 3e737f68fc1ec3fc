//go:build !unix

package fdlimit

// Limit returns 0: this system has no limit on open files to ask for.
func Limit() int { return 0 }
