package cli

import (
	"os"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/cli/internal/process"
)

// These are the commands that messages suggest.
const (
	curlCommand = "curl.exe" // in Windows PowerShell, curl is an alias of another command
	killCommand = "taskkill /f /pid"
)

func assignmentAdvice(string) string { return "do so before you start sidelock" }

func shellLineAdvice(line string) string {
	if quoted := display.ShellQuote(line); quoted != display.Placeholder {
		return "use: -- cmd /c " + quoted
	}
	return "put it in a batch file"
}

// checkCommand returns an error if the command would not receive its arguments unchanged.
func checkCommand(c process.Command) error {
	_, err := c.BatchCommandLine()
	return err
}

// stopDevNode kills the node, because Windows has no SIGTERM. Its data is safe, as after any crash.
func stopDevNode(p *os.Process) error { return p.Kill() }
