package errno

import (
	"syscall"

	"golang.org/x/sys/windows"
)

var equivalents = map[syscall.Errno]syscall.Errno{
	syscall.EADDRINUSE:    windows.WSAEADDRINUSE,
	syscall.EADDRNOTAVAIL: windows.WSAEADDRNOTAVAIL,
	syscall.EAFNOSUPPORT:  windows.WSAEAFNOSUPPORT,
	syscall.ECONNREFUSED:  windows.WSAECONNREFUSED,
	syscall.ECONNRESET:    windows.WSAECONNRESET,
	syscall.ENOSPC:        windows.ERROR_DISK_FULL,
	syscall.EPIPE:         windows.WSAECONNABORTED,
}
