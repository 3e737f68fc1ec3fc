package cli

import "os"

// These are the commands that messages suggest.
const (
	curlCommand  = "curl.exe" // in Windows PowerShell, curl is an alias of another command
	killCommand  = "taskkill /f /pid"
	shellCommand = "cmd /c"
)

// stopDevNode kills the node, because Windows has no SIGTERM. Its data is safe, as after any crash.
func stopDevNode(p *os.Process) error { return p.Kill() }
