//go:build unix

package socketid

import (
	"fmt"
	"syscall"
)

// fileID returns the device and inode numbers of a file, in decimal.
func fileID(path string) (device, inode string, ok bool) {
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return "", "", false
	}
	return fmt.Sprint(stat.Dev), fmt.Sprint(stat.Ino), true // their types depend on the platform
}
