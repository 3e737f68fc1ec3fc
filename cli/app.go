package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/internal/version"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/config"
	"github.com/spf13/cobra"
)

// The exit codes, which scripts rely on. A command that runs another one returns the exit code of
// that one, as a shell does.
const (
	ExitOK      = 0
	ExitFailed  = 1
	ExitUsage   = 2  // wrong usage: nothing was started
	ExitAtRisk  = 3  // of status: locks are granted, and an operator is needed
	ExitUnknown = 74 // a change may or may not have been made, because a response was lost
	ExitHeld    = 75 // held by another (EX_TEMPFAIL of sysexits.h: try again later)
	ExitLost    = 76 // lost while held: the command was ended

	ExitNotExecutable = 126 // the command to run was found, but cannot be run
	ExitNotFound      = 127 // the command to run was not found
	ExitSignal        = 128 // plus the number of the signal that ended the command or the wait
)

// App holds the functions that run or change a node. main fills it in; tests replace it.
type App struct {
	// Serve runs one sidecar until ctx ends, then shuts it down in order and returns nil. An error
	// means that the sidecar could not start or had to stop.
	Serve func(ctx context.Context, cfg config.Serve, log *slog.Logger) error
	// Recover turns the directory of a stopped sidecar into a group of one. It first calls ask with
	// the content of the directory, and stops if ask returns an error.
	Recover func(dir, release string, ask func(raftnode.Survivor) error) (raftnode.Recovered, error)
}

// call is one invocation of the program.
type call struct {
	app            App
	name           string // "sidelock serve"
	env            environment
	host           host
	stdin          *os.File // for commands that are run; nil is none
	stdout, stderr io.Writer
	out            *printer // to stdout
	signals        <-chan os.Signal
	exit           func(code int)    // ends the process at once
	origin         map[string]string // of each flag that was set: a variable, file:line, or "" for the command line
	command        []string          // the command to run, which follows --; nil if there is no --
	warnings       []string          // not printed yet
	server         string            // that the command asks, for messages
}

// host has the functions that depend on the machine; tests replace them.
type host struct {
	hostname func() (string, error)
	outgoing func(join []string) (netip.Addr, error)
	assigned func(netip.Addr) bool // reports whether the machine has the address
	terminal func(io.Writer) bool  // reports whether it is a terminal
	zone     *time.Location        // in which times are shown
	options  []client.Option       // for tests: they override those of each client
}

// Main runs the command line args, without the program's name, and returns the exit code. env is
// the environment as os.Environ returns it. SIGINT and SIGTERM stop a running command in order; a
// second one ends the process at once.
func Main(args, env []string, stdout, stderr io.Writer, app App) int {
	cobra.EnableCommandSorting = false // --help lists first what people need first
	signals, release := stopSignals()
	defer release()
	return run(args, &call{
		app: app, env: newEnvironment(env), stdin: os.Stdin,
		host:   host{hostname: os.Hostname, outgoing: outgoingAddr, assigned: isAssigned, terminal: isTerminal, zone: time.Local},
		stdout: stdout, stderr: stderr, signals: signals, exit: os.Exit,
	})
}

func run(args []string, c *call) int {
	c.origin, c.out = map[string]string{}, &printer{w: c.stdout}
	if dash := slices.Index(args, "--"); dash >= 0 {
		c.command = args[dash+1:]
	}
	root := newRoot(c)
	root.SetArgs(append([]string{}, args...)) // for nil, cobra would take os.Args
	c.warnings = unknownVariables(root, c.env)
	command, err := root.ExecuteC()
	err = cmp.Or(err, c.out.err)
	if err != nil && c.name == "" { // no command was started
		err = usageError(err.Error())
	}
	c.name = command.CommandPath()
	return c.report(err)
}

// newRoot returns the command line. The flags of a command are the fields of its struct: see
// [addFlags].
func newRoot(c *call) *cobra.Command {
	root := &cobra.Command{
		Use:   "sidelock COMMAND",
		Short: "A lock, lease and leader-election sidecar",
		Long: "A lock, lease and leader-election sidecar.\n" +
			"Start one beside each copy of your application and curl it.",

		Version:                    version.Get().Version,
		Args:                       checkCommand,
		RunE:                       func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		SuggestionsMinimumDistance: 2,
		SilenceErrors:              true, // run reports them
		SilenceUsage:               true,
		DisableAutoGenTag:          true,
	}
	root.SetOut(c.stdout)
	root.SetErr(c.stderr)
	root.SetFlagErrorFunc(c.explainFlag)
	root.SetUsageFunc(printUsage)
	root.InitDefaultVersionFlag()
	root.PersistentFlags().BoolP("help", "h", false, "print this help")
	for _, name := range []string{"help", "version"} { // both are well known
		root.Flag(name).Hidden = true
	}
	value := &cobra.Command{Use: "value COMMAND", Short: "Read and write the small values of locks", Long: valueHelp,
		Args: root.Args, RunE: root.RunE}
	parent := value
	add := func(command any, use, short, long string) {
		parent.AddCommand(c.newCommand(command, &cobra.Command{Use: use, Short: short, Long: long}))
	}
	add(&getValueCommand{}, "get", "Print the value of a lock", "")
	add(&setValueCommand{}, "set VALUE", "Write the value of a lock; - reads it from the standard input", "")
	add(&deleteValueCommand{}, "delete", "Delete the value of a lock", "")
	add(&listValuesCommand{}, "list", "List the locks that have a value", "")
	add(&exportCommand{}, "export", "Print all values as JSON, for import", "")
	add(&importCommand{}, "import", "Write the values of an export, from the standard input", importHelp)
	parent = root
	add(&serveCommand{}, "serve", "Run one sidecar; with no flags a group of one", serveHelp)
	add(&devCommand{}, "dev", "Run a group of sidecars on this machine, to play with", "")
	add(&runCommand{}, "run --lock NAME [flags] -- CMD…", "Hold a lock while a command runs", runHelp)
	add(&electCommand{}, "elect NAME [flags] [-- CMD…]", "Stand for an election; run a command while leading", electHelp)
	add(&electorCommand{}, "kubernetes-elector", "Replace the retired leader-elector of Kubernetes", electorHelp)
	add(&listCommand{kind: client.KindLock}, "locks", "List locks: who has them, how many wait", "")
	add(&listCommand{kind: client.KindElection}, "elections", "List elections: who leads, how many stand by", "")
	add(&showCommand{}, "show NAME", "Show one lock or election: holders, queue, history", "")
	root.AddCommand(value)
	add(&watchCommand{}, "watch", "Follow what happens to locks and elections", "")
	add(&releaseCommand{}, "release [NAME]", "Take a lock from its holder, or many locks", "")
	add(&handoverCommand{}, "handover NAME", "Let the next candidate of an election lead", handoverHelp)
	add(&doctorCommand{}, "doctor", "Find what keeps a sidecar from starting or joining", doctorHelp)
	add(&statusCommand{}, "status", "Show the group at a glance, and whether it is healthy", "")
	add(&membersCommand{}, "members", "List the sidecars of the group, with IDs and roles", "")
	add(&removeCommand{}, "remove MEMBER", "Take a member that is gone for good out of the group", removeHelp)
	add(&limitsCommand{}, "limits", "Show the limits of the group, or change them", limitsHelp)
	add(&recoverCommand{}, "recover", "Make one survivor a new group, if most voters are lost", "")
	add(&versionCommand{}, "version", "Print version, commit, Go and raft", "")
	return root
}

// newCommand completes cmd. Its flags are the fields of command, which has a method Run. If that
// takes a context, the context ends with the first SIGINT or SIGTERM. The argument in the usage line
// is for the first field.
func (c *call) newCommand(command any, cmd *cobra.Command) *cobra.Command {
	fields := reflect.ValueOf(command).Elem()
	addFlags(cmd, fields)
	if !runsCommand(cmd) {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	cmd.Args = checkArguments
	cmd.PreRunE = func(*cobra.Command, []string) error { return c.readSources(cmd.Flags()) }
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c.name = cmd.CommandPath()
		if cmd.Name() != "serve" && cmd.Name() != "doctor" { // these report warnings in their own form
			c.warn()
		}
		if argumentName(cmd) != "" && len(args) > 0 {
			fields.Field(0).SetString(args[0])
		}
		if command, ok := command.(interface{ Run(*call) error }); ok {
			return command.Run(c)
		}
		ctx, stop := untilSignal(context.Background(), c.signals, func() { c.exit(ExitFailed) })
		defer stop()
		return command.(interface {
			Run(context.Context, *call) error
		}).Run(ctx, c)
	}
	return cmd
}

// helpWidth is the width of the text of --help: that of a terminal.
const helpWidth = 80

// printUsage prints the usage line, the subcommands and the flags of a command.
func printUsage(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "Usage: %s\n", cmd.UseLine())
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(out, "\nCommands:\n")
		for _, sub := range cmd.Commands() {
			fmt.Fprintf(out, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
		fmt.Fprintf(out, "\n`%s COMMAND --help` explains a command.\n", cmd.CommandPath())
	}
	if cmd.HasAvailableFlags() {
		fmt.Fprintf(out, "\nFlags:\n%s", cmd.Flags().FlagUsagesWrapped(helpWidth))
	}
	return nil
}

// report prints the error, if any, and returns the exit code.
func (c *call) report(err error) int {
	if err == nil {
		return ExitOK
	}
	code := ExitFailed
	if exit, ok := errors.AsType[*exitError](err); ok {
		code = exit.code
		if exit.text == "" {
			return code
		}
	}
	var usage usageError
	if !errors.As(err, &usage) {
		fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.explain(err))
		return code
	}
	for line := range strings.SplitSeq(err.Error(), "\n") { // several errors have a line each
		fmt.Fprintf(c.stderr, "%s: %s\n", c.name, line)
	}
	c.warn() // a misspelt variable may be the cause
	return ExitUsage
}

// exitError ends a command with a code of its own.
type exitError struct {
	code int
	text string // what went wrong and what to do; empty if that is printed already
}

func (e *exitError) Error() string { return e.text }

// unknownOutcome returns the error of a command that cannot tell whether it made its change.
func unknownOutcome(format string, args ...any) error {
	return &exitError{code: ExitUnknown, text: fmt.Sprintf(format, args...)}
}

// exitWith returns an error that only sets the exit code.
func exitWith(code int) error {
	if code == ExitOK {
		return nil
	}
	return &exitError{code: code}
}

// warn prints the warnings.
func (c *call) warn() {
	for _, w := range c.warnings {
		fmt.Fprintf(c.stderr, "%s: warning: %s\n", c.name, w)
	}
	c.warnings = nil
}

// Command returns the command line, from which manual pages and completion scripts are made.
func Command() *cobra.Command { return newRoot(&call{}) }
