package cli

import (
	"net"
	"os"
	"slices"
	"strings"
	"testing"
)

// healthyDoctorArgs returns arguments for which doctor finds no problems, and the directory that they refer to.
func healthyDoctorArgs(t *testing.T) (args []string, dir string) {
	t.Helper()
	dir = t.TempDir()
	args = []string{"doctor", "--data-dir", dir + "/d"}
	ports := reserveDevPorts(t, 1)
	return append(args, "--api-addr", ports[0].apiAddr(), "--peer-addr", ports[0].peerAddr()), dir
}

// reserveDevPorts returns free ports for count nodes, and reserves them until the test completes.
func reserveDevPorts(t *testing.T, count int) []nodePorts {
	t.Helper()
	ports, release, err := allocateDevPorts(0, count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return ports
}

func TestDoctor_HealthyMachine_PrintsFindings(t *testing.T) {
	args, dir := healthyDoctorArgs(t)
	out := invoke(t, nil, args...)
	if out.code != ExitOK || out.served {
		t.Fatalf("exit code %d:\n%s%s", out.code, out.stdout, out.stderr)
	}
	lines := strings.Split(strings.TrimSpace(out.stdout), "\n")
	for _, line := range lines[:len(lines)-2] {
		if verdict, rest, _ := strings.Cut(line, " "); !slices.Contains([]string{"ok", "warn"}, verdict) ||
			strings.TrimSpace(rest) == "" {
			t.Errorf("%q", line)
		}
	}
	mustContain(t, out.stdout, "ok    configuration    node box", "is new; a node will be initialized there on first start")
	mustContain(t, lines[len(lines)-1], "0 failures, ", " passed")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("it left %v, %v", left, err)
	}
}

func TestDoctor_BadConfiguration_ReportsSameErrorsAsServe(t *testing.T) {
	args, _ := healthyDoctorArgs(t)
	config := writeConfigFile(t, "voters: 4\n")
	out := invoke(t, []string{"SIDELOCK_ZONE=a b", "SIDELOCK_COLOR=red"}, append(args, "--config", config, "--node", "a b",
		"--join", "10.0.0.2:5626", "--ops-addr", "nowhere")...)
	if out.code != ExitFailed {
		t.Errorf("exit code %d", out.code)
	}
	served := invoke(t, []string{"SIDELOCK_ZONE=a b"},
		append([]string{"serve"}, append(args[1:], "--config", config, "--node", "a b", "--join", "10.0.0.2:5626",
			"--ops-addr", "nowhere")...)...)
	if served.code != ExitUsage {
		t.Fatalf("serve: exit code %d", served.code)
	}
	mistakes := 0
	for line := range strings.Lines(served.stderr) {
		if mistake, ok := strings.CutPrefix(strings.TrimSpace(line), "sidelock serve: --"); ok {
			mistakes++
			mustContain(t, out.stdout, "fail  configuration    --"+mistake)
		}
	}
	if mistakes < 5 {
		t.Errorf("serve reports %d mistakes:\n%s", mistakes, served.stderr)
	}
	mustContain(t, out.stdout, "warn  configuration    environment variable SIDELOCK_COLOR is not known",
		"remaining checks are skipped until the configuration is valid")
	if strings.Contains(out.stdout, " port  ") {
		t.Errorf("ports were checked although the configuration is invalid:\n%s", out.stdout)
	}
}

func TestDoctor_AcceptsServeFlags(t *testing.T) {
	args, _ := healthyDoctorArgs(t)
	out := invoke(t, []string{"SIDELOCK_NODE=from-env"}, args...)
	mustContain(t, out.stdout, "node from-env")
	for _, bad := range [][]string{{"--voterz", "3"}, {"stray"}} {
		if out := invoke(t, nil, append(slices.Clone(args), bad...)...); out.code != ExitUsage || out.stdout != "" {
			t.Errorf("%v: exit code %d: %s%s", bad, out.code, out.stdout, out.stderr)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out = invoke(t, nil, append(args, "--ops-addr", l.Addr().String())...)
	if out.code != ExitFailed {
		t.Errorf("exit code %d", out.code)
	}
	mustContain(t, out.stdout, "fail  port             --ops-addr "+l.Addr().String()+
		": in use by another process", "If it is a sidecar, rerun this command with its flags", "1 failure, ")
}
