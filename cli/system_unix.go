//go:build unix

package cli

import (
	"os"
	"regexp"
	"syscall"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/cli/internal/process"
)

// These are the commands that messages suggest.
const (
	curlCommand = "curl"
	killCommand = "kill -9"
)

func assignmentAdvice(assignment string) string {
	return "use: -- env " + display.ShellWord(assignment) + " …"
}

func shellLineAdvice(line string) string { return "use: -- sh -c " + display.ShellQuote(line) }

// crlfShebangPattern matches a shebang line in which a carriage return follows the name of the interpreter, or the
// options of a shell. After other options, it may be harmless, as in "perl -w".
var crlfShebangPattern = regexp.MustCompile(`^#![ \t]*((\S*/env[ \t]+)?\S+|\S*/(ba|da|k|z)?sh[ \t].*)\r\n`)

// checkCommand returns an error if the command is a script that certainly cannot start.
func checkCommand(c process.Command) error {
	if crlfShebangPattern.Match(c.Head()) {
		return errCRLFScript
	}
	return nil
}

func stopDevNode(p *os.Process) error { return p.Signal(syscall.SIGTERM) }
