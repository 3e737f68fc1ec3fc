package cli

import (
	"context"
	"strings"

	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/sidelock/sidelock/internal/textfile"
	"github.com/spf13/cobra"
)

// command is a pointer to a struct whose tagged fields are its flags; see [flags.Add].
type command interface {
	// Run executes the command. The first SIGINT or SIGTERM cancels ctx, unless the command is a [signalHandler].
	Run(ctx context.Context, inv *invocation) error
}

// signalHandler is a command that reads the signals of invocation.lifecycle itself.
type signalHandler interface{ handlesSignals() }

// envIgnorer is a command whose flags must not be set by environment variables in some cases.
type envIgnorer interface {
	// ignoresEnv is called after the command line is parsed. onCommandLine reports whether a flag is on it.
	ignoresEnv(env environment, onCommandLine func(flag string) bool) bool
}

// argumentReceiver must be implemented by every command whose usage line has positional arguments.
type argumentReceiver interface {
	// setArguments is called before Run if there are arguments. Their number matches the usage line.
	setArguments(args []string)
}

// nameArgument is embedded by a command whose only argument is a name.
type nameArgument struct{ Name string }

func (a *nameArgument) setArguments(args []string) { a.Name = args[0] }

// fileArgument is embedded by a command whose only argument is a path.
type fileArgument struct{ File string }

func (a *fileArgument) setArguments(args []string) { a.File = args[0] }

// checkPath applies the rules of a flag's path.
func (a *fileArgument) checkPath() error {
	if err := textfile.CheckPath(a.File); err != nil {
		return flags.UsageError(err.Error())
	}
	return nil
}

// newCommand connects a cobra command to its implementation, and returns cmd.
func (inv *invocation) newCommand(impl command, cmd *cobra.Command) *cobra.Command {
	flags.Add(cmd, impl)
	if !takesChildCommand(cmd) && !strings.Contains(cmd.Use, "FILE") {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	cmd.Args = validateArguments
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if c, ok := impl.(envIgnorer); ok && c.ignoresEnv(inv.env, cmd.Flags().Changed) {
			return inv.flags.Load(cmd.Flags(), nil)
		}
		return inv.flags.Load(cmd.Flags(), inv.env)
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		inv.commandPath, inv.flagSet = cmd.CommandPath(), cmd.Flags()
		if cmd.Name() != "serve" && cmd.Name() != "doctor" { // these two print warnings in their own format
			inv.flushWarnings()
		}
		args, inv.childArgs = splitArguments(cmd, args)
		if len(args) > 0 {
			impl.(argumentReceiver).setArguments(args)
		}
		if _, ok := impl.(signalHandler); ok {
			return impl.Run(context.Background(), inv)
		}
		ctx, stop := withSignalCancel(context.Background(), inv.lifecycle.Stop, func() { inv.exit(ExitFailed) })
		defer stop()
		return impl.Run(ctx, inv)
	}
	return cmd
}
