package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestUnknownCommand_SuggestsSubcommandThenSimilarName(t *testing.T) {
	for line, want := range map[string]string{
		"remove n1":                   `unknown command remove, did you mean "member remove"?`,
		"remove n1 --data-dir /data":  `unknown command remove, did you mean "member remove"?`,
		"members":                     `unknown command members, did you mean "member"?`,
		"lease acquire a --ttl 1m":    `unknown command lease, did you mean "lock acquire"?`,
		"lease":                       `unknown command lease, did you mean "leases"?`,
		"list":                        `unknown command list, did you mean "value list" or "member list"?`,
		"value ge a":                  `unknown command ge, did you mean "get"?`,
		"release --force a":           `unknown command release, did you mean "lock release"?`,
		"values set a b":              `unknown command values, did you mean "value"?`,
		"job forget a":                `unknown command job, did you mean "jobs"?`,
		"rnu list -- ls":              `unknown command rnu, did you mean "run"?`,
		"rnu release -- make":         `unknown command rnu, did you mean "run"?`,
		"job remove a":                `unknown command job, did you mean "jobs"?`,
		"set a b":                     "unknown command set; see `sidelock --help`",
		"transfer-leader a":           "unknown command transfer-leader; see `sidelock --help`",
		"delete a":                    "unknown command delete; see `sidelock --help`",
		"forget a":                    "unknown command forget; see `sidelock --help`",
		"recovery":                    "unknown command recovery; see `sidelock --help`",
		"restart":                     "unknown command restart; see `sidelock --help`",
		"value del a":                 "unknown command del; see `sidelock value --help`",
		"value --bogus":               "unknown flag: --bogus",
		"value get a --bogus":         "unknown flag: --bogus",
		"jobs forget nightly --bogus": "unknown flag: --bogus",
	} {
		out := invoke(t, nil, strings.Fields(line)...)
		if out.code != ExitUsage || !strings.Contains(out.stderr, want) {
			t.Errorf("%s: exit code %d, %s; want %s", line, out.code, out.stderr, want)
		}
	}
}

func TestUnknownCommand_NearIrreversibleOne_DoesNotSuggestIt(t *testing.T) {
	root := Command()
	for _, path := range []string{"recover", "restore", "force-release", "transfer", "leave", "value set", "value delete",
		"jobs forget", "init"} {
		cmd, rest, err := root.Find(strings.Fields(path))
		if err != nil || len(rest) > 0 {
			t.Fatalf("%s is not a command: %v", path, err)
		}
		name := cmd.Name()
		attempts := [][]string{{name}, {name + "s"}, {name[:2]}, {name[:len(name)-1]}, {name[1:]}, {"x", name}}
		for _, parent := range slices.Compact([]*cobra.Command{root, cmd.Parent()}) {
			for _, args := range attempts {
				message := rejectUnknownCommand(parent, args).Error()
				mustNotContain(t, message, `"`+name+`"`, `"`+path+`"`)
			}
		}
	}
}
