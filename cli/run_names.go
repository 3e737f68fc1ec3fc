package cli

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/spf13/pflag"
)

// checkSecondName returns a usage error if the second lock may be meant as the command. In `sidelock run cleanup kubectl exec
// web -- rm FILE`, which is how flock takes a command, the -- is that of kubectl, and rm would run on this machine.
//
// If all names are programs, no order of them would be accepted, so they count as locks.
func (r *runCommand) checkSecondName(inv *invocation) error {
	if len(r.LockNames) < 2 || !isProgram(r.LockNames[1]) {
		return nil
	}
	other := len(r.LockNames) - 1
	for other >= 0 && isProgram(r.LockNames[other]) {
		other--
	}
	if other < 0 {
		return nil
	}
	at := positionalIndexes(inv.flagSet, inv.args)[1:] // the first is "run"
	asCommand := slices.Insert(slices.Clone(inv.args), at[1], "--")
	asLock := slices.Clone(inv.args)
	asLock[at[1]], asLock[at[other]] = asLock[at[other]], asLock[at[1]]
	return flags.UsageError(fmt.Sprintf("%q is a program, so it cannot be the second lock; nothing was run\n"+
		"to run it, use: %s\nif it is a lock, use: %s", r.LockNames[1], formatCommandLine(asCommand), formatCommandLine(asLock)))
}

func isProgram(name string) bool {
	_, err := exec.LookPath(name)
	return err == nil || errors.Is(err, exec.ErrDot)
}

// positionalIndexes returns the indexes of the arguments that are neither flags nor their values. set must have parsed args.
func positionalIndexes(set *pflag.FlagSet, args []string) (indexes []int) {
	for i, afterDashes := 0, false; i < len(args); i++ {
		name, isFlag := strings.CutPrefix(args[i], "--")
		switch flag := set.Lookup(name); {
		case afterDashes || !isFlag:
			indexes = append(indexes, i)
		case name == "":
			afterDashes = true
		case flag != nil && flag.NoOptDefVal == "": // its value follows
			i++
		}
	}
	return indexes
}

// formatCommandLine returns a sidelock command that the user may paste into a shell.
func formatCommandLine(args []string) string {
	line := "sidelock"
	for _, arg := range args {
		line += " " + display.ShellWord(arg)
	}
	return line
}
