//go:build unix

package cli

import (
	"os"
	"syscall"
)

// These are the commands that messages suggest.
const (
	curlCommand  = "curl"
	killCommand  = "kill -9"
	shellCommand = "sh -c"
)

func stopDevNode(p *os.Process) error { return p.Signal(syscall.SIGTERM) }
