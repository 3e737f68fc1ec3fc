// The script wine adds this file to every program that it builds. os.RemoveAll deletes files with a call that Wine 8.0
// rejects with an unexpected error, so this file selects the fallback that Go has for older versions of Windows.

package main

import _ "unsafe" // for go:linkname

//go:linkname useDeleteatFallback internal/syscall/windows.TestDeleteatFallback
var useDeleteatFallback bool

func init() { useDeleteatFallback = true }
