//go:build !linux

package process

import "os/exec"

// launch uses no launcher, because the path of this program may by now lead to another one.
func launch(newCmd func() *exec.Cmd, observer GroupObserver) (*exec.Cmd, error) {
	return launchDirectly(newCmd, observer)
}
