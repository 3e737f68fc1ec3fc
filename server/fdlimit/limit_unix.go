//go:build unix

package fdlimit

import (
	"math"
	"syscall"
)

// ProcessLimit returns the file descriptor limit of this process, or 0 if it is unlimited. The Go runtime has already
// raised the soft limit to the hard limit.
func ProcessLimit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || uint64(l.Cur) > math.MaxInt32 {
		return 0
	}
	return int(l.Cur)
}
