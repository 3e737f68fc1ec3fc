//go:build unix

package fdlimit

import (
	"math"
	"syscall"
)

// Limit returns how many files this process may have open, or 0 if that is not limited. Go has
// raised the soft limit to the hard one.
func Limit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || uint64(l.Cur) > math.MaxInt32 {
		return 0
	}
	return int(l.Cur)
}
