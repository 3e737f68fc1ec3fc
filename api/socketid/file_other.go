//go:build !unix

package socketid

// fileID always returns false, because this platform has no inode numbers.
func fileID(string) (device, inode string, ok bool) { return "", "", false }
