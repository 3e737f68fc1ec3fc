package cli

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

func TestUsage_Mistake_FailsBeforeAnyRequest(t *testing.T) {
	lock := func(args ...string) []string { return append([]string{"run", "a"}, args...) }
	for _, c := range []struct {
		name string
		env  []string
		args []string
		want string
	}{
		{"no command to run", nil, lock(), "the command to run is missing: put it after --"},
		{"nothing behind --", nil, lock("--"), "the command to run is missing"},
		{"empty command", nil, lock("--", ""), "the command to run is missing"},
		{"-- forgotten", nil, lock("./job", "--fast"), "unknown flag: --fast; usage: sidelock run NAME… [flags] -- CMD…"},
		{"-- forgotten after a lock", nil, lock("./job"), "the command to run is missing: put it after --"},
		{"-- forgotten after a name", nil, []string{"elect", "a", "./job"}, "unexpected argument ./job; usage: sidelock elect NAME [flags] [-- CMD…]"},
		{"value missing before --", nil, lock("--owner", "--", "true"), `--owner: needs a value, but "--" looks like a flag`},
		{"value missing before a flag", nil, lock("--owner", "--shared", "--", "true"), `--owner: needs a value, but "--shared" looks like a flag`},
		{"value missing at the end", nil, []string{"show", "a", "--server"}, "--server: the value is missing: write --server URL"},
		{"argument of a shell", nil, []string{"completion", "bash", "x"}, `unknown command "x"`},
		{"empty value", nil, lock("--owner", "", "--", "true"), "--owner: the value is empty"},
		{"one dash", nil, lock("-limit=3", "--", "true"), "unknown shorthand flag: 'l' in -limit=3: flags take two dashes"},
		{"help with one dash", nil, []string{"-help"}, "flags take two dashes"},
		{"unknown flag", nil, []string{"run", "--lok", "a", "--", "true"}, "unknown flag: --lok; usage: sidelock run NAME"},
		{"strange flag", nil, []string{"locks", "--bogus"}, "unknown flag: --bogus; usage: sidelock locks [flags]; see --help"},
		{"unknown command", nil, []string{"bogus"}, "unknown command bogus; see `sidelock --help`"},
		{"misspelt command", nil, []string{"statuss"}, `unknown command statuss, did you mean "status"?`},
		{"command to stop", nil, []string{"stop"}, "unknown command stop: to stop a sidecar, send it SIGTERM"},
		{"command of etcdctl and consul", nil, []string{"lock", "a", "--", "true"}, "use `sidelock run NAME -- CMD`"},
		{"no lock", nil, []string{"run", "--", "true"}, "NAME is missing; usage: sidelock run NAME… [flags] -- CMD…"},
		{"bad lock", nil, []string{"run", "a\x1bb", "--", "true"}, `"a\x1bb" is not a valid name`},
		{"under another lock", []string{"SIDELOCK_LOCK=a", "FENCING_TOKEN=1"}, []string{"run", "--", "true"}, "NAME is missing; usage: sidelock run NAME… [flags] -- CMD…"},
		{"round of several locks", nil, lock("other", "--round", "1", "--", "true"), "--round: cannot be used with multiple locks"},
		{"several shared locks", nil, lock("other", "--shared", "--", "true"), "--shared: cannot be used with multiple locks"},
		{"schedule without quotes", nil, lock("--once-per", "0", "3", "*", "*", "*", "--", "true"), "put the schedule in quotes"},
		{"output flag of kubectl", nil, []string{"locks", "-o", "json"}, "use --output json"},
		{"once-per of several locks", nil, lock("other", "--once-per", "@daily", "--", "true"), "--once-per: cannot be used with multiple locks"},
		{"two ways to wait", nil, lock("--wait", "1s", "--no-wait", "--", "true"), "--no-wait: contradicts --wait"},
		{"once per a length of time", nil, lock("--once-per", "24h", "--", "true"), "--once-per: 24h is a duration, not a cron schedule, so it cannot identify a round: use the same schedule as the crontab entry, such as --once-per '0 3 * * *', or @daily"},
		{"once per wrong fields", nil, lock("--once-per", "0 25 * * *", "--", "true"), `"25" is not a value from 0 to 23 (cron field 2): use the same schedule`},
		{"two names for a round", nil, lock("--once-per", "@daily", "--round", "x", "--", "true"), "--round: contradicts --once-per"},
		{"attempts without a round", nil, lock("--max-attempts", "2", "--", "true"), "--max-attempts: requires --once-per or --round"},
		{"no attempts", nil, lock("--round", "x", "--max-attempts", "0", "--", "true"), "--max-attempts: 0 is not between 1 and 100"},
		{"once among several", nil, lock("--once-per", "@daily", "--limit", "2", "--", "true"), "--once-per: contradicts --limit"},
		{"two limits", nil, lock("--shared", "--limit", "2", "--", "true"), "--limit: contradicts --shared"},
		{"no limit", nil, lock("--limit", "0", "--", "true"), "--limit: 0 is not between"},
		{"TTL without a unit", nil, lock("--ttl", "1", "--", "true"), `--ttl: "1" is not a duration, such as 500ms, 30s or 1h30m`},
		{"short TTL", nil, lock("--ttl", "10ms", "--", "true"), "--ttl: 10ms is not between 1s and 24h"},
		{"long TTL", nil, lock("--ttl", "25h", "--", "true"), "--ttl: 25h"},
		{"negative linger", nil, lock("--linger", "-1s", "--", "true"), "--linger: -1s is not between 0s and 1h"},
		{"no time left to renew", nil, lock("--ttl", "10s", "--kill-after", "5s", "--", "true"), "--kill-after: 5s is not between 0s and 4.8s"},
		{"bad owner", nil, lock("--owner", "a\tb", "--", "true"), "--owner: "},
		{"bad server", nil, lock("--server", "ftp://x", "--", "true"), `invalid sidecar address "ftp://x"`},
		{"no election", nil, []string{"elect"}, "NAME is missing; usage: sidelock elect NAME [flags] [-- CMD…]"},
		{"no election, but a command", nil, []string{"elect", "--", "true"}, "NAME is missing; usage: sidelock "},
		{"nothing to elect for", nil, []string{"elect", "a", "--"}, "the command to run is missing"},
		{"no name to show", nil, []string{"show"}, "NAME is missing; usage: sidelock "},
		{"two names to show", nil, []string{"show", "a", "b"}, "unexpected argument b"},
		{"a lock to list", nil, []string{"locks", "a"}, "unexpected argument a; usage: sidelock locks [flags]"},
		{"bad second lock", nil, []string{"run", "a", "..", "--", "true"}, `".." is not a valid name`},
		{"bad name", nil, []string{"show", "."}, `"." is not a valid name`},
		{"a command where none is run", nil, []string{"locks", "--", "true"}, "unexpected argument true"},
		{"bad format", nil, []string{"locks", "--output", "xml"}, `--output: "xml" is not one of text, json`},
		{"bad kind", nil, []string{"watch", "--kind", "lease"}, `--kind: "lease" is not one of lock, election`},
		{"a name and a selection", nil, []string{"force-release", "a", "--prefix", "b"}, "either one grant with NAME and --token, or several with --prefix"},
		{"bad token", nil, []string{"force-release", "a", "--token", "x", "--message", "y"}, `--token: "x" is not a whole number`},
		{"no home", []string{"HOME="}, []string{"recover"}, "--data-dir: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newFakeSidecar(t)
			out := invoke(t, append([]string{"SIDELOCK_SERVER=" + s.URL}, c.env...), c.args...)
			if out.code != ExitUsage {
				t.Errorf("exit code %d", out.code)
			}
			mustContain(t, out.stderr, c.want)
			if first, rest, _ := strings.Cut(out.stderr, "\n"); rest != "" || strings.Count(first, "--help") > 1 {
				t.Errorf("more than one line or one piece of advice:\n%s", out.stderr)
			}
			if asked := s.requests(); len(asked) > 0 {
				t.Errorf("asked %v", asked)
			}
		})
	}
}

func TestUsage_ControlCharacters_AreEscaped(t *testing.T) {
	for _, c := range []struct {
		env, args []string
		want      string
	}{
		{nil, []string{"status\r"}, `status\r`},
		{nil, []string{"member", "list\r"}, `list\r`},
		{nil, []string{"locks", "--local\r"}, `--local\r`},
		{nil, []string{"no\x1b[2Jsuch"}, `no\x1b[2Jsuch`},
		{[]string{"SIDELOCK_\x1b[2J=1"}, []string{"bogus"}, `SIDELOCK_\x1b[2J`},
	} {
		out := invoke(t, c.env, c.args...)
		mustContain(t, out.stderr, c.want)
		mustNotContain(t, out.stderr, "\r", "\x1b")
		if blamed := strings.Contains(out.stderr, "CRLF"); out.code != ExitUsage || blamed != strings.HasSuffix(c.want, `\r`) {
			t.Errorf("%q: exit code %d: %s", c.args, out.code, out.stderr)
		}
	}
}

func TestEnv_CommandLineOnlyFlag_IgnoresVariable(t *testing.T) {
	out := invoke(t, []string{"SIDELOCK_PREFIX=a", "SIDELOCK_MESSAGE=x"}, "force-release")
	if out.code != ExitUsage {
		t.Errorf("exit code %d", out.code)
	}
	mustContain(t, out.stderr, "select either one grant", "environment variable SIDELOCK_PREFIX is not known")
}

func TestEnv_VariablesSetByRun_CauseNoWarning(t *testing.T) {
	s := newFakeSidecar(t)
	s.on("GET /v1/locks", 200, `{"locks":[],"next":null}`)
	out := invoke(t, []string{"SIDELOCK_SERVER=" + s.URL, "SIDELOCK_LOCK=a", "SIDELOCK_ELECTION=b"}, "locks")
	if out.code != ExitOK || out.stderr != "" {
		t.Errorf("exit code %d, %s", out.code, out.stderr)
	}
}

func TestHelp_UsageLine_ShowsArguments(t *testing.T) {
	for command, usage := range map[string]string{
		"run": "Usage: sidelock run NAME… [flags] -- CMD…\n", "elect": "Usage: sidelock elect NAME [flags] [-- CMD…]\n",
		"show": "Usage: sidelock show NAME [flags]\n", "locks": "Usage: sidelock locks [flags]\n",
	} {
		out := invoke(t, nil, command, "--help")
		if out.code != ExitOK {
			t.Errorf("%s: exit code %d", command, out.code)
		}
		mustContain(t, out.stdout, usage)
	}
}

func TestHelp_Commands_AreGroupedWithMainOnesFirst(t *testing.T) {
	help := invoke(t, nil, "--help").stdout
	mustContain(t, help, "\nMain commands:\n  serve ")
	root := Command()
	for _, group := range root.Groups() {
		if n := strings.Count(help, "\n"+group.Title+":\n"); n != 1 {
			t.Errorf("the heading %q appears %d times:\n%s", group.Title, n, help)
		}
	}
	for _, cmd := range root.Commands() {
		if strings.HasPrefix(cmd.GroupID, "Beta") != strings.HasPrefix(cmd.Long, betaHelp) {
			t.Errorf("%s is listed under %q, but its help is %q", cmd.Name(), cmd.GroupID, cmd.Long)
		}
	}
}

// leafCommands returns the commands that have their own flags, in the order of --help.
func leafCommands(root *cobra.Command) (all []*cobra.Command) {
	for _, command := range root.Commands() {
		if command.HasSubCommands() && !command.HasAvailableLocalFlags() {
			all = append(all, command.Commands()...)
		} else {
			all = append(all, command)
		}
	}
	return all
}

// TestHelp_EveryCommand_FitsTerminal also checks that all ways of requesting help print the same text.
func TestHelp_EveryCommand_FitsTerminal(t *testing.T) {
	for _, command := range append(leafCommands(Command()), Command()) {
		name := strings.Fields(command.CommandPath())[1:]
		help := invoke(t, nil, append(name, "--help")...).stdout
		for line := range strings.Lines(help) {
			if utf8.RuneCountInString(line) > helpWidth+1 { // including the newline
				t.Errorf("%s --help has a line of more than %d columns:\n%s", name, helpWidth, line)
			}
		}
		if strings.Contains(help, "=true|false") || strings.HasSuffix(help, "Flags:\n") {
			t.Errorf("%s --help has a malformed or empty list of flags:\n%s", name, help)
		}
		for _, first := range []string{"help", "--help"} {
			if out := invoke(t, nil, append([]string{first}, name...)...); out.stdout != help {
				t.Errorf("%s %s differs from %s --help:\n%s", first, name, name, out.stdout)
			}
		}
	}
}
