package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/lease"
)

// usageError says what is wrong with the command line or the configuration, and what to do. Nothing
// was started.
type usageError string

func (e usageError) Error() string { return string(e) }

// fault returns an error about the value of a flag. If the value is from a variable or a file, the
// error names it.
func (c *call) fault(flag, format string, args ...any) error {
	where := "--" + flag + ": "
	if origin := c.origin[flag]; origin != "" {
		where += origin + ": "
	}
	return usageError(where + fmt.Sprintf(format, args...))
}

// checkRange returns an error if the value of a flag is not in the range from low to high.
func checkRange[T int | time.Duration](c *call, flag string, value, low, high T) error {
	if value < low || value > high {
		return c.fault(flag, "%s is not between %s and %s", formatValue(value), formatValue(low), formatValue(high))
	}
	return nil
}

// checkName returns an error if the value of a flag does not follow the rules for names.
func (c *call) checkName(flag, name string) error {
	if err := checkArgument(name); err != nil {
		return c.fault(flag, "%v", err)
	}
	return nil
}

// checkArgument returns an error if a name without a flag does not follow the rules for names.
func checkArgument(name string) error {
	if err := lease.ValidName(name); err != nil {
		return usageError(fmt.Sprintf("%q is not a name: %s", name, err.Detail))
	}
	return nil
}

// isSet reports whether the flag was set on the command line, by a variable or by the configuration
// file.
func (c *call) isSet(flag string) bool {
	_, ok := c.origin[flag]
	return ok
}

// checkArguments returns an error if the arguments do not fit the usage line of a command.
func checkArguments(cmd *cobra.Command, args []string) error {
	if dash := cmd.ArgsLenAtDash(); dash >= 0 && runsCommand(cmd) {
		args = args[:dash]
	}
	name, most := argumentName(cmd), 0
	if name != "" {
		most = 1
	}
	switch {
	case len(args) > most:
		return fmt.Errorf("unexpected argument %s; usage: %s", args[most], cmd.UseLine())
	case len(args) < most && name[0] != '[':
		return fmt.Errorf("%s is missing; usage: %s", name, cmd.UseLine())
	case len(args) > 0 && name != "VALUE":
		return checkArgument(args[0])
	}
	return nil
}

// argumentName returns the name of the argument in the usage line of a command, which has capital letters; ""
// if it takes none.
func argumentName(cmd *cobra.Command) string {
	if words := strings.Fields(cmd.Use); len(words) > 1 && words[1] == strings.ToUpper(words[1]) {
		return words[1]
	}
	return ""
}

// runsCommand reports whether a command runs another one, which follows --.
func runsCommand(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, "-- CMD") }

// explainFlag explains an error of pflag about the flags of a command.
func (c *call) explainFlag(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if unknown.GetSpecifiedShortnames() != "" {
			return fmt.Errorf("%w: flags begin with --, and an argument that begins with - needs -- before it", err)
		}
		return fmt.Errorf("%w; usage: %s; see --help", err, cmd.UseLine())
	}
	return c.explainValue(err)
}

// explainValue returns an error of pflag about a value in the form of [call.fault], and any other error
// unchanged.
func (c *call) explainValue(err error) error {
	if missing, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		f := missing.GetFlag()
		return c.fault(f.Name, "the value is missing: write --%s %s", f.Name, f.Value.Type())
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return c.fault(invalid.GetFlag().Name, "%v", invalid.Unwrap())
	}
	return err
}

// checkCommand returns the error about an unknown command.
func checkCommand(parent *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if slices.Contains([]string{"leave", "stop"}, args[0]) {
		return fmt.Errorf("unknown command %s: to stop a sidecar, send it SIGTERM", args[0])
	}
	if similar := parent.SuggestionsFor(args[0]); len(similar) > 0 {
		return fmt.Errorf("unknown command %s, did you mean %q?", args[0], similar[0])
	}
	return fmt.Errorf("unknown command %s; see `%s --help`", args[0], parent.CommandPath())
}

// explain returns the text of an error: what failed, the cause, and for an error of the client one
// piece of advice.
func (c *call) explain(err error) string {
	text := plainError(err)
	if advice := c.advise(err); advice != "" && c.server != "" {
		text += "; " + advice
	}
	return text
}

// advise returns what to do about an error of the client; "" if the error says it.
func (c *call) advise(err error) string {
	_, answered := errors.AsType[*client.Error](err)
	_, distrusted := errors.AsType[*tls.CertificateVerificationError](err)
	unavailable := errors.Is(err, client.ErrUnavailable)
	switch {
	case errorCode(err) == api.Unauthenticated:
		return "name the file of a key with --api-key-file (also for a `sidelock run` around this command), or set $" +
			apiKeyVar
	case errors.Is(err, http.ErrSchemeMismatch):
		return ""
	case errors.Is(err, client.ErrNotSidelock):
		return "check --server, which is " + c.server
	case unavailable && answered:
		return "`sidelock status` shows what is wrong with the group"
	case distrusted:
		return "name the file of the authority with --api-ca"
	case unavailable && !dialFailed(err) && errors.As(err, new(waitTimeout)):
		return "`sidelock status` shows whether the sidecar hangs or the group has no Raft leader"
	case unavailable && !dialFailed(err): // it may be another port: a secured peer port just hangs up
		return "look at the log of the sidecar, and check --server, which is " + c.server
	case unavailable && c.asksHere() && (errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist)):
		return "no sidecar runs at " + c.server + ": read the end of its log, start it (`sidelock serve --help`), or " +
			"run `sidelock status` on another machine"
	case unavailable:
		return "check --server, which is " + c.server
	}
	return ""
}

// asksHere reports whether the asked sidecar is on this machine.
func (c *call) asksHere() bool {
	u, err := url.Parse(c.server)
	return err == nil && (u.Scheme == "unix" || loopback(u.Hostname()))
}

// errorCode returns the code of a refusal by the sidecar; "" for other errors.
func errorCode(err error) string {
	if refused, ok := errors.AsType[*client.Error](err); ok {
		return refused.Code
	}
	return ""
}

// dialFailed reports whether dialling failed.
func dialFailed(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// advisedHere lists the error codes for which advise replaces the sidecar's own advice, which is
// for callers of the API.
var advisedHere = []string{api.NoLeader, api.NoQuorum, api.Unauthenticated}

// plainError returns the text of an error without the program's name, with which errors of the client
// begin: report prints it. The text of an earlier attempt may have it too, and so may the path of a
// file, where it stays.
func plainError(err error) string {
	if refused, ok := err.(*client.Error); ok && slices.Contains(advisedHere, refused.Code) {
		short := *refused
		short.Detail = ""
		err = &short
	}
	return programName.ReplaceAllString(err.Error(), "$1")
}

var programName = regexp.MustCompile(`(^|\n|[:;(] ?)sidelock: `)
