package cli

import (
	"strings"
	"testing"
)

// mustRejectServe checks that serve fails with a one-line usage error that contains each string in want.
func mustRejectServe(t *testing.T, env, args, want []string) {
	t.Helper()
	out := invoke(t, env, append([]string{"serve"}, args...)...)
	if out.code != ExitUsage || out.served {
		t.Errorf("exit code %d, served %v; want %d, false", out.code, out.served, ExitUsage)
	}
	mustContain(t, out.stderr, append(want, "sidelock serve")...)
	if n := strings.Count(out.stderr, "\n"); n != 1 {
		t.Errorf("got %d lines of errors, want 1:\n%s", n, out.stderr)
	}
}

func TestServe_BadClusterFlags_NamesFlag(t *testing.T) {
	for _, c := range []struct {
		name string
		args string
		want []string
	}{
		{"cluster size too large", "--bootstrap-expect 65 --join 127.0.0.1:1", []string{"--bootstrap-expect: 65 is not between 1 and 64"}},
		{"join DNS without port", "--bootstrap-expect 3 --join dns:web", []string{"--join: ", "dns:name:port"}},
		{"join DNS with port 0", "--bootstrap-expect 3 --join dns:web:0", []string{"--join: ", "port 0"}},
		{"join DNS of an address", "--bootstrap-expect 3 --join dns:10.0.0.1:5626", []string{"--join: ", "omit the dns: prefix"}},
		{"join SRV with a port", "--bootstrap-expect 3 --join srv:web:5626", []string{"--join: ", "srv:name"}},
		{"join file without path", "--bootstrap-expect 3 --join file:", []string{"--join: ", "file:path"}},
		{"join DNS from loopback", "--bootstrap-expect 3 --join dns:web:5626", []string{"--peer-advertise: is 127.0.0.1:5626, which dns:web:5626 cannot dial"}},
		{"cluster state", "--cluster-state old", []string{`--cluster-state: "old" is not one of init, new, existing`}},
		{"existing without size", "--cluster-state existing --join 127.0.0.1:1", []string{"--bootstrap-expect: is missing"}},
		{"member", "--role sometimes", []string{`--role: "sometimes" is not one of auto, proxy`}},
		{"proxy alone", "--role proxy", []string{"--join: is missing: --role proxy"}},
		{"proxy alone, aloud", "--role proxy --bootstrap-expect 1", []string{"--join: is missing: --role proxy"}},
		{"proxy of three without join", "--role proxy --bootstrap-expect 3", []string{"--join: is missing: --role proxy"}},
		{"non-voters below 0", "--non-voters=-1", []string{"--non-voters: -1 is not between 0 and 10"}},
		{"too many non-voters", "--non-voters 11", []string{"--non-voters: 11 is not between 0 and 10"}},
		{"ephemeral", "--ephemeral=maybe", []string{`--ephemeral: "maybe" is not true or false`}},
		{"zone", "--zone eu/1a", []string{`--zone: "eu/1a" is not a valid name`}},
		{"long zone", "--zone " + strings.Repeat("z", 129), []string{"--zone: "}},
		{"cluster name", "--cluster-name a/b", []string{`--cluster-name: "a/b" is not a valid name`}},
		{"empty zone", "--zone=", []string{"--zone: the value is empty"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			mustRejectServe(t, nil, strings.Fields(c.args), c.want)
		})
	}
}

func TestServe_EmptyDataDir_CreatesClusterOnlyIfToldTo(t *testing.T) {
	const rejected, creates, awaitsInit, onlyJoins = "is rejected", "creates a cluster", "waits for init", "only joins"
	for args, want := range map[string]string{
		"":                                 rejected,
		"--ephemeral":                      rejected,
		"--cluster-name web":               rejected,
		"--cluster-state init":             rejected,
		"--cluster-state new":              creates,
		"--cluster-state existing":         onlyJoins,
		"--bootstrap-expect 1":             awaitsInit,
		"--bootstrap-expect 1 --ephemeral": creates,
		"--bootstrap-expect 3 --join 127.0.0.1:1":                     awaitsInit,
		"--bootstrap-expect 3 --join 127.0.0.1:1 --cluster-state new": creates,
	} {
		// The empty variables are those of a template without values.
		env := []string{defaultClusterState, "SIDELOCK_JOIN=", "SIDELOCK_BOOTSTRAP_EXPECT=", "KUBERNETES_SERVICE_HOST=10.96.0.1"}
		out, got := invoke(t, env, strings.Fields("serve "+args)...), creates
		switch {
		case out.code == ExitUsage && !out.served:
			got = rejected
			mustContain(t, out.stderr, "`sidelock dev`", "--join", "--bootstrap-expect 1", "`sidelock init`")
		case out.cfg.JoinOnly():
			got = onlyJoins
		case out.cfg.NeedsInit():
			got = awaitsInit
		}
		if got != want {
			t.Errorf("serve %s %s, want: %s\n%s", args, got, want, out.stderr)
		}
	}
}

func TestServe_SingleNodeThatInitCannotReach_IsRefused(t *testing.T) {
	mustRejectServe(t, []string{defaultClusterState}, []string{"--bootstrap-expect=1", "--data-dir=/" + strings.Repeat("d", 120)},
		[]string{"--data-dir: is too long", "sidelock init"})
}

// The addresses in a file or in SRV records are not known at startup, and on a single machine they are all loopback
// addresses.
func TestServe_LocalJoin_AllowsLoopbackAdvertise(t *testing.T) {
	for _, join := range []string{"127.0.0.1:5726", "dns:localhost:5626", "file:/nowhere/yet", "srv:_peer._tcp.local"} {
		if got := mustServe(t, nil, "--bootstrap-expect", "3", "--join", join); len(got.Join) != 1 || got.Join[0] != join {
			t.Errorf("--join %s became %v", join, got.Join)
		}
	}
}
