package flags

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/spf13/pflag"
)

// Origins records where each flag was set: a variable's name, file:line, or "" for the command line.
type Origins map[string]string

// UsageError describes a mistake in the command line or configuration and how to fix it. It implies that nothing was
// started.
type UsageError string

func (e UsageError) Error() string { return string(e) }

// IsSet reports whether the flag was set on the command line, by a variable or by the configuration
// file.
func (o Origins) IsSet(flag string) bool {
	_, ok := o[flag]
	return ok
}

// OnCommandLine reports whether the flag was set on the command line, rather than by a variable or the configuration
// file.
func (o Origins) OnCommandLine(flag string) bool {
	return o.IsSet(flag) && o[flag] == ""
}

// Errorf returns a usage error about a flag's value. If the value came from a variable or a file, the error names
// that source.
func (o Origins) Errorf(flag, format string, args ...any) error {
	where := "--" + flag + ": "
	if origin := o[flag]; origin != "" {
		where += origin + ": "
	}
	return UsageError(where + fmt.Sprintf(format, args...))
}

// VariableErrorf returns a usage error about an environment variable that has no flag.
func (Origins) VariableErrorf(variable, format string, args ...any) error {
	return UsageError(variable + ": " + fmt.Sprintf(format, args...))
}

// CheckRange returns an error if a flag's value is outside the inclusive range from low to high.
func CheckRange[T int | time.Duration](o Origins, flag string, value, low, high T) error {
	if value < low || value > high {
		return o.Errorf(flag, "%s is not between %s and %s",
			display.FlagValue(value), display.FlagValue(low), display.FlagValue(high))
	}
	return nil
}

// RequireTogether returns an error if only some of the flags are set.
func (o Origins) RequireTogether(flags ...string) error {
	missing := slices.IndexFunc(flags, func(flag string) bool { return !o.IsSet(flag) })
	if missing >= 0 && slices.ContainsFunc(flags, o.IsSet) {
		return o.Errorf(flags[missing], "is missing: use --%s together", strings.Join(flags, " and --"))
	}
	return nil
}

// ExplainValueError converts a pflag error about a value to the format of [Origins.Errorf]. Other errors are
// returned unchanged.
func (o Origins) ExplainValueError(err error) error {
	if missing, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		f := missing.GetFlag()
		return o.Errorf(f.Name, "the value is missing: write --%s %s", f.Name, f.Value.Type())
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return o.Errorf(invalid.GetFlag().Name, "%v", invalid.Unwrap())
	}
	return err
}
