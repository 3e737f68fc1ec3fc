package cli

import (
	"regexp"
	"slices"
	"strings"
)

// This file reads the command lines of other programs, as far as [findUnstoppableWork] needs.

// switches holds the options that take no value, for the programs and subcommands whose options must be skipped. The
// first word has the letters of the short options, and the others are long options.
var switches = map[string]string{
	"docker":         "D --debug --tls --tlsverify",
	"podman":         "r --remote --syslog --transient-store --noout",
	"nerdctl":        " --debug --debug-full --experimental --insecure-registry",
	"compose":        composeSwitches,
	"docker-compose": composeSwitches,
	"kubectl":        " --disable-compression --insecure-skip-tls-verify --match-server-version --warnings-as-errors",
	"systemctl": "afilqrTv --all --force --full --no-ask-password --no-block --no-legend --no-pager --no-reload " +
		"--no-wall --no-warn --now --plain --quiet --runtime --show-transaction --system --user --value --verbose --wait",
	"systemd-run": "dGPqrt --collect --no-ask-password --no-block --pipe --pty --quiet --remain-after-exit --same-dir " +
		"--scope --send-sighup --slice-inherit --system --user --wait",
	"env":     "0iv --block-signal --debug --default-signal --ignore-environment --ignore-signal --list-signal-handling --null",
	"flock":   "Fenosux --close --exclusive --fcntl --nb --no-fork --nonblock --nonblocking --shared --unlock --verbose",
	"nice":    "0123456789", // as in nice -10
	"sh":      "aCcefhilmnuvx",
	"timeout": "fpv --foreground --preserve-status --verbose",
	"sudo": "ABbEHikNnPSs --askpass --background --bell --login --no-update --non-interactive --preserve-env " +
		"--preserve-groups --reset-timestamp --set-home --shell --stdin",
}

const composeSwitches = " --all-resources --compatibility --dry-run --no-ansi --skip-hostname-check --tls --tlsverify --verbose"

// splitOptions separates the leading options of a program or subcommand from its other arguments. It assumes that an
// option takes a value unless it is in [switches] or another option follows it.
func splitOptions(name string, args []string) (options, operands []string) {
	letters, long, _ := strings.Cut(switches[name], " ")
	needsValue := false
	for i, arg := range args {
		switch {
		case arg == "--":
			return args[:i], args[i+1:]
		case strings.HasPrefix(arg, "--"):
			needsValue = !strings.Contains(arg, "=") && !slices.Contains(strings.Fields(long), arg)
		case strings.HasPrefix(arg, "-"):
			needsValue = len(strings.TrimLeft(arg[1:], letters)) == 1 // a longer rest includes the value
		case needsValue:
			needsValue = false
		default:
			return args[:i], args[i:]
		}
	}
	return args, nil
}

// unwrapCommand returns the command that a well-known wrapper runs, or nil if there is none.
func unwrapCommand(program string, options, operands []string) []string {
	switch {
	case len(operands) == 0:
	case program == "env", program == "sudo": // unlike a shell, they accept any name for a variable
		return skipWhile(operands, func(word string) bool { return strings.Contains(word, "=") })
	case program == "nice", program == "nohup",
		program == "systemd-run" && slices.Contains(options, "--scope"): // it replaces itself with the command
		return operands
	case program == "flock" && len(operands) == 3 && (operands[1] == "-c" || operands[1] == "--command"):
		return parseSimpleCommand(operands[2])
	case program == "flock", program == "timeout": // a file or a duration comes first
		return operands[1:]
	case program == "sh" && slices.ContainsFunc(options, commandOptionPattern.MatchString):
		return parseSimpleCommand(operands[0])
	}
	return nil
}

func skipWhile(words []string, matches func(string) bool) []string {
	for len(words) > 0 && matches(words[0]) {
		words = words[1:]
	}
	return words
}

// These are the parts of a simple command, as POSIX defines it.
const (
	shellQuoted      = `\\(?s:.)|'[^']*'|"(?:[^"\\]|\\(?s:.))*"`
	shellWord        = `(?:` + shellQuoted + `|\$\((?:[^()]|\([^()]*\))*\)|` + "`[^`]*`" + `|[^\s'"\\;&|()<>])+`
	shellRedirection = `\d*[<>][<>&|]?[ \t]*` + shellWord
)

var (
	commandOptionPattern = regexp.MustCompile(`^-[A-Za-z]*c`)
	shellQuotedPattern   = regexp.MustCompile(shellQuoted)
	// shellTokenPattern matches the next token of a simple command. Only a word has a submatch.
	shellTokenPattern = regexp.MustCompile(`^(?:[ \t]|\\\n)*(?:` + shellRedirection + `|(` + shellWord + `))`)
)

// parseSimpleCommand returns the program and the arguments of a shell command line, with their quotes removed but nothing
// expanded. It returns nil unless the line is one simple command.
func parseSimpleCommand(line string) []string {
	var words []string
	for line = strings.TrimSpace(line); strings.Trim(line, " \t;") != ""; {
		token := shellTokenPattern.FindStringSubmatch(line)
		if token == nil {
			return nil
		}
		if line = line[len(token[0]):]; token[1] != "" {
			words = append(words, shellQuotedPattern.ReplaceAllStringFunc(token[1], func(quoted string) string {
				return strings.TrimSuffix(quoted[1:], quoted[:1])
			}))
		}
	}
	if words = skipWhile(words, envAssignmentPattern.MatchString); len(words) > 0 && words[0] == "exec" {
		return words[1:]
	}
	return words
}
