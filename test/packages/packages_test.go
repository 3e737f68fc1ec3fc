//go:build e2e

// Package packages_test builds the .deb and .rpm packages and those of the clients, and installs them into temporary
// directories.
package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const configPath = "etc/sidelock/sidelock.yaml"

// installedFiles lists files that both packages must contain, relative to the root directory.
var installedFiles = []string{
	"usr/bin/sidelock",
	"usr/lib/systemd/system/sidelock.service",
	"usr/share/man/man1/sidelock-run.1.gz",
	"usr/share/bash-completion/completions/sidelock",
	"usr/share/fish/vendor_completions.d/sidelock.fish",
	"usr/share/doc/sidelock/THIRD_PARTY_NOTICES",
	"usr/share/doc/sidelock/examples/sidelock.service.d/api.conf",
}

func TestMain(m *testing.M) { os.Exit(testcluster.Main(m)) }

func TestPackages_InstallUpgradeAndRemove(t *testing.T) {
	testenv.Require(t, "dpkg", "rpm", "unshare")
	dist := buildPackages(t, "v1.0.0", "v1.0.1")
	t.Run("deb", func(t *testing.T) { testDeb(t, dist) })
	t.Run("rpm", func(t *testing.T) { testRPM(t, dist) })
}

// A tilde sorts a prerelease before its release, but GitHub renames a release asset whose name contains one.
func TestPackages_Prerelease_HasTildeInVersionButNotInFileName(t *testing.T) {
	testenv.Require(t, "dpkg-deb", "rpm")
	dist := buildPackages(t, "v1.0.0-rc.1")
	deb := findPackage(t, dist, "sidelock_1.0.0-rc.1_*.deb")
	wantSubstring(t, run(t, nil, "dpkg-deb", "--field", deb, "Version"), "1.0.0~rc.1")
	rpm := findPackage(t, dist, "sidelock-1.0.0-rc.1-1.*.rpm")
	wantSubstring(t, run(t, nil, "rpm", "-qp", "--queryformat", "%{VERSION}", rpm), "1.0.0~rc.1")
}

// A command with a fixed path works after only one of the two kinds of installation.
func TestDocs_Commands_DoNotDependOnInstallDirectory(t *testing.T) {
	cmd := exec.Command("grep", "-rnE", "/usr/(local/)?bin/sidelock [a-z]", "README.md", "cli", "deploy", "docs", "examples")
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("want no match, got %v:\n%s", err, out)
	}
}

// buildPackages returns a directory with the packages of the given versions.
func buildPackages(t *testing.T, versions ...string) string {
	t.Helper()
	archive, dist := t.TempDir(), t.TempDir()
	run(t, nil, "go", "run", "../../tools/manpages", archive, "v1.0.0")
	run(t, nil, "cp", testcluster.Binary(), "../../LICENSE", "../../THIRD_PARTY_NOTICES", archive)
	for _, version := range versions {
		run(t, []string{"VERSION=" + version, "GOARCH=" + runtime.GOARCH},
			"bash", "../../tools/packages/build.sh", archive, dist)
	}
	return dist
}

func testDeb(t *testing.T, dist string) {
	root, bin := t.TempDir(), t.TempDir()
	// The package's scripts believe that systemd is running, and call a systemctl that only prints its arguments.
	writeFile(t, root, "var/lib/dpkg/status", "")
	writeFile(t, root, "run/systemd/system/.keep", "")
	writeFile(t, bin, "systemctl", "#!/bin/sh\necho systemctl \"$@\"\n")
	dpkg := func(args ...string) string {
		t.Helper()
		return run(t, []string{"PATH=" + bin + ":/usr/sbin:/sbin:" + os.Getenv("PATH")}, "dpkg", append([]string{"--root", root,
			"--log", os.DevNull, "--force-depends", "--force-not-root", "--force-script-chrootless"}, args...)...)
	}

	writeFile(t, root, "usr/local/bin/sidelock", "")
	wantSubstring(t, dpkg("--install", findPackage(t, dist, "*1.0.0*.deb")), "warning: /usr/local/bin/sidelock")
	wantSubstring(t, dpkg("--status", "sidelock"), "Depends: systemd (>= 247)")
	const enabled = "etc/systemd/system/multi-user.target.wants/sidelock.service"
	writeFile(t, root, enabled, "")
	wantInstalled(t, root)
	const config, data = "cluster-name: mine\n", "var/lib/sidelock/node/raft.db"
	writeFile(t, root, configPath, config)
	writeFile(t, root, data, "data")

	out := dpkg("--install", findPackage(t, dist, "*1.0.1*.deb"))
	if !strings.Contains(out, "systemctl daemon-reload") || !strings.Contains(out, "one machine at a time") ||
		strings.Contains(out, "\nsystemctl restart") || strings.Contains(out, "systemctl disable") {
		t.Errorf("an upgrade must reload systemd and leave the restart to the operator:\n%s", out)
	}
	wantInstalled(t, root)
	wantContent(t, root, configPath, config)

	if out := dpkg("--remove", "sidelock"); !strings.Contains(out, "systemctl stop sidelock.service") ||
		strings.Contains(out, "systemctl disable") {
		t.Errorf("a removal must stop the service and leave it enabled:\n%s", out)
	}
	wantAbsent(t, root, installedFiles...)
	wantContent(t, root, configPath, config)
	wantContent(t, root, enabled, "")

	dpkg("--purge", "sidelock")
	wantAbsent(t, root, configPath, enabled)
	wantContent(t, root, data, "data")
}

// testRPM skips the package's scripts, because rpm would run them in a root directory that has no shell.
func testRPM(t *testing.T, dist string) {
	root := t.TempDir()
	rpm := func(args ...string) {
		t.Helper()
		run(t, nil, "unshare", append([]string{"--map-root-user", "rpm", "--root", root, "--nodeps", "--noscripts"},
			args...)...)
	}
	wantSubstring(t, run(t, nil, "rpm", "-qp", "--requires", findPackage(t, dist, "*1.0.0*.rpm")), "systemd >= 247")
	rpm("--install", findPackage(t, dist, "*1.0.0*.rpm"))
	wantInstalled(t, root)
	const config = "cluster-name: mine\n"
	writeFile(t, root, configPath, config)
	rpm("--upgrade", findPackage(t, dist, "*1.0.1*.rpm"))
	wantContent(t, root, configPath, config)
	rpm("--erase", "sidelock")
	wantAbsent(t, root, installedFiles...)
}

func wantInstalled(t *testing.T, root string) {
	t.Helper()
	for _, name := range append([]string{configPath, "etc/needrestart/conf.d/sidelock.conf"}, installedFiles...) {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Error(err)
		}
	}
	run(t, nil, filepath.Join(root, "usr/bin/sidelock"), "version")
	unit := filepath.Join(root, "usr/lib/systemd/system/sidelock.service")
	wantSubstring(t, run(t, nil, "grep", "^ExecStart=", unit), "ExecStart=/usr/bin/sidelock serve")
}

func wantSubstring(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%q is missing from:\n%s", want, text)
	}
}

func wantAbsent(t *testing.T, root string, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(root, name)); !os.IsNotExist(err) {
			t.Errorf("%s was not removed: %v", name, err)
		}
	}
}

func wantContent(t *testing.T, root, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(filepath.Join(root, name)); err != nil || string(got) != want {
		t.Errorf("%s contains %q, want %q: %v", name, got, want, err)
	}
}

func findPackage(t *testing.T, dir, pattern string) string {
	t.Helper()
	matches, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(matches) != 1 {
		t.Fatalf("%s matches %v, want one file: %v", pattern, matches, err)
	}
	return matches[0]
}

// writeFile writes an executable file, and creates its parent directories.
func writeFile(t *testing.T, root, name, content string) {
	t.Helper()
	path := filepath.Join(root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
		t.Fatal(err)
	}
}

// run runs a program with additional environment variables, and returns its combined output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
