package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// irreversibleCommands lists the commands that destroy data, stop other clients' work, or cannot be undone for another
// reason. They are never suggested, because people follow a suggestion without reading the command's help.
//
// `member remove` is not among them: it cannot cost the quorum, and the node can become a member again.
var irreversibleCommands = []string{
	"sidelock force-release",
	"sidelock jobs forget",
	"sidelock leave",
	"sidelock recover",
	"sidelock restore",
	"sidelock transfer",
	"sidelock value delete",
	"sidelock value set",
}

// rejectUnknownCommand returns an error if args names an unknown command.
func rejectUnknownCommand(parent *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if args[0] == "stop" {
		return errors.New("unknown command stop: to stop a sidecar, send it SIGTERM")
	}
	if parent.Name() == "lock" { // in etcdctl and consul, `lock NAME CMD` runs a command
		return fmt.Errorf("unknown command %s: use acquire, renew or release; to hold a lock while a command runs, "+
			"use `sidelock run NAME -- CMD`", args[0])
	}
	for _, guesses := range guessCommands(parent, args) {
		var suggestions []string
		for _, name := range guesses {
			if !slices.Contains(irreversibleCommands, parent.CommandPath()+" "+name) {
				suggestions = append(suggestions, strconv.Quote(name))
			}
		}
		if len(suggestions) > 0 {
			return fmt.Errorf("unknown command %s, did you mean %s?", args[0], strings.Join(suggestions, " or "))
		}
	}
	return fmt.Errorf("unknown command %s; see `%s --help`", args[0], parent.CommandPath())
}

// guessCommands returns groups of commands below parent that args may have meant, the most likely group first. The exact
// name of a subcommand, whose own parent is missing or wrong, is a better match than a similar spelling.
func guessCommands(parent *cobra.Command, args []string) [][]string {
	guesses := [][]string{findSubcommands(parent, args[0])}
	if len(args) > 1 {
		if names := findSubcommands(parent, args[1]); len(names) == 1 { // a common word is more likely an argument
			guesses = append(guesses, names)
		}
	}
	similar := parent.SuggestionsFor(args[0])
	return append(guesses, similar[:min(1, len(similar))])
}

// findSubcommands returns the paths, relative to parent, of its grandchildren that have a name.
func findSubcommands(parent *cobra.Command, name string) (paths []string) {
	for _, group := range parent.Commands() {
		if slices.ContainsFunc(group.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name }) {
			paths = append(paths, group.Name()+" "+name)
		}
	}
	return paths
}
