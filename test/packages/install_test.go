//go:build e2e && long

package packages_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These tests run the installation commands of the following pages. Each then deletes the sources, and takes a lock.
const (
	installationPage = "docs/getting-started/installation.md"
	goPage           = "docs/guides/go-client.md"
	pythonPage       = "sdk/python/README.md"
	javaScriptPage   = "sdk/javascript/README.md"
	javaPage         = "sdk/java/README.md"

	repositoryURL = "https://" + serverModule
	// A shallow clone knows only its own commit, so a version must not depend on the history.
	cloneCommand = "git clone --depth 1 " + repositoryURL + "\ncd sidelock\n"
)

// fakeSudo installs below $HOME/root, and rejects any command that it does not know. TestDeb_UnderSystemd uses the real
// apt.
const fakeSudo = `sudo() {
	mkdir -p "$HOME/root/usr/local/bin"
	case "$1 $2" in
		"install -m") "${@:1:$#-1}" "$HOME/root${!#}" ;;
		"apt install") dpkg-deb --extract "${@:3}" "$HOME/root" ;;
		"dnf install") unshare --map-root-user rpm --root "$HOME/root" --nodeps --noscripts --upgrade "${@:3}" ;;
		*) echo "the test cannot run: sudo $*" >&2 && return 1 ;;
	esac
}
`

func TestInstall_GoInstall_PrintsCommitAndUpgrades(t *testing.T) {
	u := newUser(t, "GOPROXY="+dependencyProxy(t))
	install := documented(t, installationPage, "go install")
	wantSubstring(t, u.shell(t, install), "commit   "+u.head(t)[:12]+"\n")

	u.publish(t, "main.go", "// upgraded\n")
	wantSubstring(t, u.shell(t, install), "commit   "+u.head(t)[:12]+"\n")

	u.deleteSources(t, "go/pkg")
	u.wantWorkingBinary(t, "go/bin/sidelock")
}

func TestInstall_Make_Locks(t *testing.T) {
	testenv.Require(t, "make")
	u := newUser(t, sharedModuleCache(t))
	u.shell(t, documented(t, installationPage, "sudo install"))

	u.deleteSources(t, "sidelock")
	u.wantWorkingBinary(t, "root/usr/local/bin/sidelock")
}

func TestInstall_MakePackages_UpgradesAndLocks(t *testing.T) {
	testenv.Require(t, "make", "dpkg", "rpm", "unshare")
	for format, command := range map[string]string{"deb": "apt install", "rpm": "dnf install"} {
		t.Run(format, func(t *testing.T) {
			u := newUser(t, sharedModuleCache(t))
			install := documented(t, installationPage, "make packages") + documented(t, installationPage, command)
			debVersion := func() string { return u.shell(t, "dpkg-deb --field sidelock/dist/*.deb Version") }
			u.shell(t, cloneCommand+install)
			before := debVersion()

			u.publish(t, "main.go", "// upgraded\n")
			u.shell(t, "rm -rf sidelock\n"+cloneCommand+install) // rpm rejects a version that is not higher
			u.run(t, "dpkg", "--compare-versions", debVersion(), "gt", before)
			wantSubstring(t, u.shell(t, "root/usr/bin/sidelock version"), u.head(t))

			u.deleteSources(t, "sidelock")
			u.wantWorkingBinary(t, "root/usr/bin/sidelock")
		})
	}
}

func TestInstall_MakeInsideAnotherRepository_IgnoresItsVersion(t *testing.T) {
	testenv.Require(t, "make")
	u := newUser(t)
	out := u.shell(t, cloneCommand+`git tag v7.3.0
		mkdir vendored
		cp Makefile vendored
		make --directory vendored --dry-run packages`)
	if strings.Contains(out, "7.3.0") || strings.Contains(out, u.head(t)[:8]) || !strings.Contains(out, "-buildvcs=false") {
		t.Errorf("the build takes its version from the enclosing repository:\n%s", out)
	}
}

func TestInstall_GoGet_UpgradesAndLocks(t *testing.T) {
	u := newUser(t, "GOPROXY="+dependencyProxy(t))
	u.write(t, "app/go.mod", "module app\n\ngo 1.21\n")
	u.write(t, "app/main.go", documented(t, goPage, "package main"))
	install := "cd app\n" + documented(t, goPage, "go get")
	u.shell(t, install)

	required := regexp.MustCompile(`^\d+\.\d+`).FindString(u.shell(t, "go -C app list -m -f '{{.GoVersion}}'"))
	for _, page := range []string{goPage, installationPage} {
		if got := regexp.MustCompile(`Go\S* (1\.\d+)`).FindStringSubmatch(readPage(t, page)); got == nil || got[1] != required {
			t.Errorf("%s asks for %q, but go get requires Go %s", page, got, required)
		}
	}

	u.publish(t, "client/doc.go", "\nconst Upgraded = true\n")
	u.shell(t, install)
	u.write(t, "app/upgraded.go", "package main\n\nimport \""+clientModule+"\"\n\nconst _ = client.Upgraded\n")

	u.deleteSources(t, "go/pkg/mod/cache/vcs")
	wantSubstring(t, u.shell(t, "cd app\ngo run ."), "working")
}

func TestInstall_Pip_UpgradesAndLocks(t *testing.T) {
	// Build isolation installs setuptools and wheel from here.
	const wheels = "/usr/share/python-wheels"
	requireFiles(t, wheels+"/pip-*.whl", wheels+"/setuptools-*.whl", wheels+"/wheel-*.whl")
	const activate = ". \"$HOME/venv/bin/activate\"\n"
	const clone = "rm -rf sidelock\n" + cloneCommand
	const keepDist = "ln -s ../dist dist\n" // the old package remains next to the new one
	installWheel := documented(t, pythonPage, "--find-links")

	for name, install := range map[string]string{
		"git URL": documented(t, pythonPage, "git+https"),
		"wheel":   clone + keepDist + documented(t, pythonPage, "pip wheel") + "cd ..\nrm -rf sidelock\n" + installWheel,
		"sdist": clone + `cd sdk/python
			/usr/bin/python3 -c 'import setuptools.build_meta as b; b.build_sdist("../../../dist")'
			cd
			rm -rf sidelock
			` + installWheel,
	} {
		t.Run(name, func(t *testing.T) {
			u := newUser(t, "PIP_NO_INDEX=1", "PIP_FIND_LINKS="+wheels, "PIP_CONFIG_FILE="+os.DevNull)
			u.shell(t, "mkdir dist\n/usr/bin/python3 -m venv venv\n"+activate+install)
			u.publish(t, "sdk/python/src/sidelock/__init__.py", "upgraded = True\n")
			u.shell(t, activate+install)
			suffix := "+" + u.origin.run(t, "git", "log", "-1", "--format=%ct") + ".g" + u.head(t)[:8]

			u.deleteSources(t, "dist")
			u.write(t, "main.py", pythonProgram+"assert sidelock.upgraded\n")
			wantSubstring(t, u.shell(t, "venv/bin/python main.py"), suffix+"\n")
		})
	}
}

func TestInstall_Npm_UpgradesAndLocks(t *testing.T) {
	testenv.Require(t, "npm")
	u := newUser(t, "npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
	u.write(t, "app/package.json", "{}")
	u.write(t, "app/main.mjs", javaScriptProgram)
	install := "cd app\n" + documented(t, javaScriptPage, "npm install")
	u.shell(t, install)
	u.publish(t, "sdk/javascript/index.js", "module.exports.upgraded = true;\n")
	u.shell(t, install)

	u.deleteSources(t, ".npm")
	const check = "node main.mjs\nnode -e 'assert(require(\"sidelock\").upgraded)'\n"
	u.shell(t, "cd app\n"+check)
	u.shell(t, "cd app\nrm -r node_modules\nnpm ci\n"+check) // as on another machine
}

func TestInstall_Maven_NeedsNoSidecarAndLocks(t *testing.T) {
	u := newMavenUser(t)
	install := documented(t, javaPage, "mvn install")
	u.shell(t, install+"cd\nrm -rf sidelock")
	u.publish(t, "sdk/java/src/main/java/io/github/sidelock/Upgraded.java",
		"package io.github.sidelock; public class Upgraded {}")
	u.shell(t, install)

	u.deleteSources(t, "sidelock")
	u.write(t, "Main.java", javaProgram+"class Upgraded extends io.github.sidelock.Upgraded {}")
	u.shell(t, "java -cp .m2/repository/io/github/sidelock/sidelock-client/*/*.jar Main.java")
}

// Maven skips the client's tests by default, so check that the documented flag still runs them.
func TestInstall_MavenWithTests_RunsThem(t *testing.T) {
	u := newMavenUser(t)
	verify := strings.ReplaceAll(documented(t, javaPage, "mvn --offline"), "/tmp/", "$HOME/")
	out := u.shell(t, cloneCommand+"cd sdk/java\n"+strings.TrimSpace(verify)+" -Dtest=JsonTest")
	if !regexp.MustCompile(`Tests run: [1-9]`).MatchString(out) {
		t.Errorf("Maven ran no tests:\n%s", out)
	}
}

func TestInstall_JarWithoutMaven_Locks(t *testing.T) {
	testenv.Require(t, "javac")
	u := newUser(t)
	clone := strings.TrimSuffix(documented(t, javaPage, "mvn install"), "mvn install\n")
	u.shell(t, clone+documented(t, javaPage, "jar --create")+"cp target/sidelock-client.jar ~")

	u.deleteSources(t, "sidelock")
	u.write(t, "Main.java", javaProgram)
	u.shell(t, "java -cp sidelock-client.jar Main.java")
}

// user is a new home directory, in which repositoryURL leads to a temporary repository with the files of the working
// tree. Git cannot reach any other machine.
type user struct {
	sandbox
	origin sandbox
	node   *testcluster.Node
}

func newUser(t *testing.T, env ...string) user {
	t.Helper()
	testenv.Require(t, "bash", "git")
	tree, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	u := user{sandbox: newSandbox(t), origin: newSandbox(t), node: testcluster.Start(t, 1).Nodes[0]}
	u.origin.run(t, "git", "init", "--initial-branch=main")
	u.origin.run(t, "git", "--work-tree", tree, "add", "--all")
	u.commit(t)
	u.origin.run(t, "git", "reset", "--hard")

	inherited := slices.DeleteFunc(u.env, func(variable string) bool { return strings.HasPrefix(variable, "SIDELOCK_") })
	u.env = slices.Concat(inherited, []string{
		"HOME=" + u.dir, "GOPATH=" + u.dir + "/go", "PATH=" + u.dir + "/go/bin:" + os.Getenv("PATH"),
		"GIT_ALLOW_PROTOCOL=file", "GONOPROXY=" + serverModule,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + u.origin.dir + ".insteadOf", "GIT_CONFIG_VALUE_0=" + repositoryURL,
		"JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.home=" + u.dir, // Java ignores HOME
	}, env)
	return u
}

// newMavenUser returns a user whose Maven is offline and has Debian's plugins, and who has no sidelock binary.
func newMavenUser(t *testing.T) user {
	t.Helper()
	testenv.Require(t, "mvn", "javac")
	for _, plugin := range []string{"compiler", "install", "jar", "resources", "surefire"} {
		requireFiles(t, "/usr/share/maven-repo/org/apache/maven/plugins/maven-"+plugin+"-plugin")
	}
	u := newUser(t, "SIDELOCK_BINARY="+filepath.Join(t.TempDir(), "missing"))
	u.write(t, ".m2/settings.xml", `<settings>
		<offline>true</offline>
		<interactiveMode>false</interactiveMode>
		<profiles><profile><id>debian</id><properties><surefire.version>2.22.3</surefire.version></properties></profile></profiles>
		<activeProfiles><activeProfile>debian</activeProfile></activeProfiles>
	</settings>`)
	u.shell(t, "cp -rL /usr/share/maven-repo .m2/repository")
	return u
}

// shell runs a script in the home directory, and returns its output. Every command must succeed.
func (u user) shell(t *testing.T, script string) string {
	t.Helper()
	return u.run(t, "bash", "-ec", fakeSudo+script)
}

// publish adds a commit to the repository, which appends text to a file.
func (u user) publish(t *testing.T, name, text string) {
	t.Helper()
	u.origin.run(t, "bash", "-ec", `printf %s "$1" >>"$0"; git add "$0"`, name, text)
	u.commit(t)
}

// commit commits the staged files, a minute after the previous commit.
func (u user) commit(t *testing.T) {
	t.Helper()
	u.origin.run(t, "bash", "-ec", `GIT_COMMITTER_DATE="$((1700000000 + 60 * $(git rev-list --all --count))) +0000" \
		git -c user.name=Test -c user.email=test@example.com commit --message=update`)
}

func (u user) head(t *testing.T) string {
	t.Helper()
	return u.origin.run(t, "git", "rev-parse", "HEAD")
}

// deleteSources deletes the repository and a directory of the user. Only then do the user's programs get the address of
// the node, which shows that the installation needs none.
func (u *user) deleteSources(t *testing.T, dir string) {
	t.Helper()
	u.run(t, "rm", "-r", u.origin.dir, dir)
	u.env = append(u.env, "SIDELOCK_SERVER=http://"+u.node.API)
}

// wantWorkingBinary checks that a binary is static, and takes a lock with it as both the node and the client.
func (u user) wantWorkingBinary(t *testing.T, name string) {
	t.Helper()
	binary := filepath.Join(u.dir, name)
	wantSubstring(t, u.run(t, "go", "version", "-m", binary), "CGO_ENABLED=0")
	u.node.Kill()
	u.node.Program = binary
	u.node.Start()
	u.node.AwaitReady()
	wantSubstring(t, u.run(t, binary, "run", "job", "--", "echo", "working"), "working")
}

// sharedModuleCache returns the setting with which a clone builds from the modules that the tests have downloaded.
func sharedModuleCache(t *testing.T) string {
	t.Helper()
	run(t, nil, "go", "-C", "../..", "list", "-modfile=tools/mod/go.mod", "-deps", "github.com/goreleaser/nfpm/v2/cmd/nfpm")
	return "GOMODCACHE=" + downloadDependencies(t)
}

func requireFiles(t *testing.T, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if matches, err := filepath.Glob(pattern); err != nil || len(matches) == 0 {
			testenv.Unavailable(t, "%s is not installed (.ci/long lists the Debian packages)", pattern)
		}
	}
}

// documented returns the first code block of a page that contains substring.
func documented(t *testing.T, page, substring string) string {
	t.Helper()
	for _, match := range regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```").FindAllStringSubmatch(readPage(t, page), -1) {
		if strings.Contains(match[1], substring) {
			return match[1]
		}
	}
	t.Fatalf("no code block of %s contains %q", page, substring)
	return ""
}
