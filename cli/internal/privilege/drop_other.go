//go:build !unix

package privilege

// DropToOwner returns dir, because this system has no root user.
func DropToOwner(dir string) (string, error) { return dir, nil }
