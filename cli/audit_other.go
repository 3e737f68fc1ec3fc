//go:build !unix

package cli

import "os"

// isUnlinked returns false, because Windows does not delete a file while the audit log has it open.
func isUnlinked(os.FileInfo) bool { return false }
