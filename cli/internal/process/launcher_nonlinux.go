//go:build unix && !linux

package process

import "os"

func executable() (string, error) { return os.Executable() }

// attachToSupervisor has nothing to do, because only Linux has a parent-death signal.
func attachToSupervisor(int) bool { return true }
