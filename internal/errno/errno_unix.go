//go:build unix

package errno

import "syscall"

var equivalents map[syscall.Errno]syscall.Errno
