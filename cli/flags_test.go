package cli

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFlags_Precedence_FlagThenVariableThenFile(t *testing.T) {
	file := writeConfigFile(t,
		"# a comment\nnode: from-file\nvoters: 5\ndrain-timeout: 3s\napi-addr: ['127.0.0.1:1', '127.0.0.1:2']\nallow-host: a.example, b.example\npeer-insecure: true\n")
	env := []string{"SIDELOCK_CONFIG=" + file, "SIDELOCK_NODE=from-env", "SIDELOCK_VOTERS=7",
		"SIDELOCK_API_ADDR=127.0.0.1:3,127.0.0.1:4", "SIDELOCK_LOG_LEVEL="}
	got := mustServe(t, env, "--node", "from-flag")
	if got.Node != "from-flag" || got.Voters != 7 || got.DrainTimeout != 3*time.Second || got.RaftTiming != "lan" {
		t.Errorf("%+v", got)
	}
	if strings.Join(got.APIAddr, " ") != "127.0.0.1:3 127.0.0.1:4" {
		t.Errorf("a list of a stronger source must replace the weaker one: %+v", got.APIAddr)
	}
	if len(got.AllowHost) != 2 || !got.PeerInsecure {
		t.Errorf("%+v", got)
	}
	if got := mustServe(t, nil, "--config="+file); got.Node != "from-file" || got.Voters != 5 || len(got.APIAddr) != 2 {
		t.Errorf("%+v", got)
	}
}

func TestConfigFile_Mistake_NamesLine(t *testing.T) {
	for _, c := range []struct{ name, yaml, want string }{
		{"unknown key", "node: a\nvoterz: 3\n", ":2: unknown key \"voterz\""},
		{"wrong case", "Node: a\n", ":1: unknown key \"Node\""},
		{"underscore", "data_dir: a\n", ":1: unknown key \"data_dir\""},
		{"list under an unknown key", "node: a\njoins:\n  - a\n", "unknown key \"joins\""},
		{"twice", "node: a\nnode: b\n", "\"node\" already defined"},
		{"config in the file", "config: x\n", ":1: unknown key \"config\""},
		{"help in the file", "help: true\n", ":1: unknown key \"help\""},
		{"null", "node:\n", ":1: the value is empty"},
		{"null number", "voters:\n", "--voters: "},
		{"list for a scalar", "node: [a, b]\n", ":1: node: "},
		{"mapping", "node: {a: b}\n", ":1: node: "},
		{"mapping for a list", "join: {a: b}\n", ":1: join: "},
		{"list in a list", "join: [[a]]\n", ":1: join: "},
		{"empty list", "join: []\n", ":1: the value is empty"},
		{"not a mapping", "- node\n", "cannot unmarshal"},
		{"two documents", "node: a\n---\napi-access-file: keys\n", "more than one document"},
		{"not YAML", "node: [a\n", "--config: "},
		{"bad number", "node: a\nvoters: 2.5\n", ":2: \"2.5\" is not a whole number"},
		{"bad choice", "raft-timing: quick\n", ":1: \"quick\" is not one of fast, lan, wan"},
		{"bad meaning", "zone: eu\nvoters: 4\n", ":2: 4 voters tolerate no more failures than 3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out := invoke(t, nil, "serve", "--config", writeConfigFile(t, c.yaml))
			if out.code != ExitUsage {
				t.Errorf("exit code %d", out.code)
			}
			mustContain(t, out.stderr, c.want)
		})
	}
}

func TestConfigFile_Empty_ChangesNothing(t *testing.T) {
	for _, content := range []string{"", "# only a comment\n", "---\n"} {
		if got := mustServe(t, nil, "--config", writeConfigFile(t, content)); got.Voters != 3 {
			t.Errorf("%q: %+v", content, got)
		}
	}
}

func TestEnv_UnknownVariable_WarnsUnlessSetByKubernetes(t *testing.T) {
	env := []string{"SIDELOCK_SERVICE_HOST=10.0.0.1", "SIDELOCK_SERVICE_PORT_API=5625",
		"SIDELOCK_PORT=tcp://10.0.0.1:5625",
		"SIDELOCK_PORT_5625_TCP=x", "SIDELOCK_DATADIR=/d", "SIDELOCK_NODES=5", "OTHER=1"}
	out := invoke(t, env, "serve", "--bootstrap-expect", "1")
	if out.code != ExitOK {
		t.Fatalf("exit code %d", out.code)
	}
	mustContain(t, out.stderr, "SIDELOCK_DATADIR is not known", "SIDELOCK_NODES is not known", "level=WARN")
	if strings.Count(out.stderr, "\n") != 2 || len(out.cfg.Warnings) != 2 {
		t.Errorf("want two warnings:\n%s", out.stderr)
	}
}

func TestHelp_Serve_NamesDefaultsAndVariables(t *testing.T) {
	out := invoke(t, nil, "serve", "--help")
	if out.code != ExitOK || out.served {
		t.Errorf("exit code %d, served %v", out.code, out.served)
	}
	flat := strings.Join(strings.Fields(out.stdout), " ")
	mustContain(t, flat, "--raft-timing SET", "($SIDELOCK_RAFT_TIMING) (default lan)", "--api-insecure-no-auth ")
	if out := invoke(t, nil, "--help"); out.code != ExitOK {
		t.Errorf("exit code %d", out.code)
	} else {
		mustContain(t, out.stdout, "serve", "dev", "version")
	}
}

func TestUsage_WrongCommand_ExitsWithTwo(t *testing.T) {
	for _, args := range [][]string{{"sevre"}, {"--bogus", "serve"}, {"version", "--bogus"}, {"version", "now"},
		{"dev", "--nodes=0"},
		{"dev", "--nodes", "10"}, {"dev", "--base-port", "65535"}, {"dev", "--log-level=x"}} {
		out := invoke(t, nil, args...)
		if out.code != ExitUsage || out.served || out.stderr == "" {
			t.Errorf("%v: exit code %d, served %v, said %q", args, out.code, out.served, out.stderr)
		}
	}
}

func TestFlags_ImageDefaults_RankBelowEverySetting(t *testing.T) {
	image := []string{"SIDELOCK_DEFAULT_DATA_DIR=/image", "SIDELOCK_DEFAULT_OPS_ADDR=:1"}
	file := writeConfigFile(t, "data-dir: /file\nops-addr: :2\n")
	for name, c := range map[string]struct {
		env, args        []string
		dataDir, opsAddr string
	}{
		"nothing":         {nil, nil, "/image", ":1"},
		"unrelated file":  {nil, []string{"--config", writeConfigFile(t, "voters: 5")}, "/image", ":1"},
		"empty variables": {[]string{"SIDELOCK_DATA_DIR=", "SIDELOCK_OPS_ADDR="}, nil, "/image", ":1"},
		"file as a flag":  {nil, []string{"--config", file}, "/file", ":2"},
		"file":            {[]string{"SIDELOCK_CONFIG=" + file}, nil, "/file", ":2"},
		"variables":       {[]string{"SIDELOCK_DATA_DIR=/env", "SIDELOCK_OPS_ADDR=:3"}, nil, "/env", ":3"},
		"flags":           {nil, []string{"--data-dir=/flag", "--ops-addr=:4"}, "/flag", ":4"},
		"empty default":   {[]string{"SIDELOCK_DEFAULT_OPS_ADDR="}, nil, "/image", ""},
	} {
		got := mustServe(t, slices.Concat(image, c.env), append(c.args, "--bootstrap-expect=1")...)
		if got.DataDir != c.dataDir || got.OpsAddr != c.opsAddr || len(got.Warnings) > 0 {
			t.Errorf("%s: got %q, %q and warnings %q, want %q and %q", name, got.DataDir, got.OpsAddr, got.Warnings,
				c.dataDir, c.opsAddr)
		}
	}
}
