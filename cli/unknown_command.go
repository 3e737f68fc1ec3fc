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
	"sidelock init",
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
	var suggestions []string
	for _, name := range guessCommands(parent, args) {
		if !slices.Contains(irreversibleCommands, parent.CommandPath()+" "+name) {
			suggestions = append(suggestions, strconv.Quote(name))
		}
	}
	if len(suggestions) > 0 {
		return fmt.Errorf("unknown command %s, did you mean %s?", args[0], strings.Join(suggestions, " or "))
	}
	return fmt.Errorf("unknown command %s; see `%s --help`", args[0], parent.CommandPath())
}

// guessCommands returns the commands below parent that args may have meant. The exact name of a subcommand, whose own
// parent is missing, is a better match than a similar spelling. So is one whose parent is wrong, as in `lease acquire`,
// unless that name could be an argument of the similar command.
func guessCommands(parent *cobra.Command, args []string) []string {
	if paths := findSubcommands(parent, args[0]); len(paths) > 0 {
		return paths
	}
	similar := parent.SuggestionsFor(args[0])
	similar = similar[:min(1, len(similar))]
	takesArguments := func(c *cobra.Command) bool {
		return slices.Contains(similar, c.Name()) && (c.HasSubCommands() || c.Use != c.Name())
	}
	if len(args) > 1 && !slices.ContainsFunc(parent.Commands(), takesArguments) {
		if paths := findSubcommands(parent, args[1]); len(paths) > 0 {
			return paths
		}
	}
	return similar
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
