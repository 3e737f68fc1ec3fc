//go:build e2e

package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	serverModule  = "github.com/sidelock/sidelock"
	apiModule     = serverModule + "/api"
	clientModule  = serverModule + "/client"
	moduleVersion = "v1.987.0"
	tagScript     = "tools/tag-go-modules.sh"
)

const goProgram = `package main

import (
	"context"
	"fmt"

	"github.com/sidelock/sidelock/client"
	_ "github.com/sidelock/sidelock/client/clienttest"
)

func main() {
	c, err := client.New("")
	if err != nil {
		panic(err)
	}
	lock, err := c.Lock(context.Background(), "go", client.LockOptions{})
	if err != nil {
		panic(err)
	}
	fmt.Println("acquired", lock.Name())
}
`

// The test releases a copy of the working tree, so it also fails if the client needs another module or a newer Go.
func TestGoModules_Published_InstallAndUpgradeNothing(t *testing.T) {
	t.Parallel()
	repo := newReleaseRepo(t, "../..")
	repo.run(t, "bash", tagScript, moduleVersion)
	proxy := "GOPROXY=" + buildModuleProxy(t, repo) + "," + dependencyProxy(t)
	cache := "GOMODCACHE=" + t.TempDir()

	t.Run("go get", func(t *testing.T) {
		app := newGoApp(t, proxy, cache, "SIDELOCK_SERVER=http://"+testcluster.Start(t, 1).Nodes[0].API)
		for _, args := range [][]string{{"get", clientModule}, {"mod", "tidy"}, {"get", "-u", "./..."}} {
			app.run(t, "go", args...)
			wantOnlyClientModules(t, app)
		}
		wantSubstring(t, app.run(t, "go", "run", "."), "acquired go")
		wantSubstring(t, app.run(t, "go", "test", "-vet=off", clientModule), "no tests to run")

		// In the client's own directory, the go command checks the client's go.sum against the published api.
		clientDir := app.run(t, "go", "list", "-m", "-f", "{{.Dir}}", clientModule)
		app.run(t, "go", "-C", clientDir, "mod", "tidy", "-diff")
	})
	t.Run("go mod tidy", func(t *testing.T) {
		app := newGoApp(t, proxy, cache)
		app.run(t, "go", "mod", "tidy")
		wantOnlyClientModules(t, app)
	})
	t.Run("go install", func(t *testing.T) {
		bin := t.TempDir()
		// With the tag, the dependencies come from the build cache of the end-to-end suite.
		newSandbox(t, proxy, cache, "GOBIN="+bin).run(t, "go", "install", "-tags=nomsgpack", serverModule+"@latest")
		wantSubstring(t, run(t, nil, filepath.Join(bin, "sidelock"), "version"), "sidelock "+moduleVersion)
	})
}

func TestGoModules_UnpublishableClient_CreatesNoTag(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ code, want string }{
		"server package": {`import _ "` + serverModule + `/lease"`, serverModule + "/lease"},
		"other module":   {`import _ "golang.org/x/sys/cpu"`, "golang.org/x/sys/cpu"},
	} {
		t.Run(name, func(t *testing.T) {
			tree := newSandbox(t)
			tree.write(t, "go.mod", "module "+serverModule)
			tree.write(t, "lease/lease.go", "package lease")
			tree.write(t, "api/api.go", "package api")
			tree.write(t, "client/client.go", "package client; "+tc.code)
			repo := newReleaseRepo(t, tree.dir)
			out, err := repo.command(t, "bash", tagScript, moduleVersion).CombinedOutput()
			if tags := repo.run(t, "git", "tag"); err == nil || tags != moduleVersion {
				t.Errorf("got error %v and tags %q, want a failure and no new tag", err, tags)
			}
			wantSubstring(t, string(out), tc.want)
		})
	}
}

// newReleaseRepo returns a new repository in which the files of tree are tagged as a release. Its own working tree
// contains only the tagging script.
func newReleaseRepo(t *testing.T, tree string) sandbox {
	t.Helper()
	testenv.Require(t, "bash", "git")
	tree, err := filepath.Abs(tree)
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("../../" + tagScript)
	if err != nil {
		t.Fatal(err)
	}
	repo := newSandbox(t)
	repo.run(t, "git", "init")
	repo.run(t, "git", "--work-tree", tree, "add", "--all")
	repo.run(t, "git", "-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--message=release")
	repo.run(t, "git", "tag", moduleVersion)
	repo.write(t, tagScript, string(script))
	return repo
}

// buildModuleProxy returns the URL of a module proxy with the tags of repo. Like a public proxy, it has the go command
// build the archives from the repository.
func buildModuleProxy(t *testing.T, repo sandbox) string {
	t.Helper()
	cache := t.TempDir()
	fetcher := newSandbox(t, "GOPROXY=direct", "GOMODCACHE="+cache,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repo.dir+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+serverModule)
	for _, module := range []string{serverModule, apiModule, clientModule} {
		fetcher.run(t, "go", "mod", "download", module+"@"+moduleVersion)
	}
	return "file://" + cache + "/cache/download"
}

// dependencyProxy returns the URL of a module proxy with the server's dependencies, which reads the user's module cache.
func dependencyProxy(t *testing.T) string {
	t.Helper()
	return "file://" + downloadDependencies(t) + "/cache/download"
}

// downloadDependencies returns the user's module cache, after it has added what the server needs with any build tags.
func downloadDependencies(t *testing.T) string {
	t.Helper()
	run(t, nil, "go", "mod", "download")
	run(t, nil, "go", "mod", "graph") // downloads the go.mod files that building the server does not need
	return strings.TrimSpace(run(t, nil, "go", "env", "GOMODCACHE"))
}

// newGoApp returns an application for Go 1.27 that imports the client, but does not require its module yet.
func newGoApp(t *testing.T, env ...string) sandbox {
	t.Helper()
	app := newSandbox(t, env...)
	app.write(t, "go.mod", "module app\n\ngo 1.27\n")
	app.write(t, "main.go", goProgram)
	return app
}

// wantOnlyClientModules checks the application's Go version and its whole module graph. The client cannot upgrade a
// module that it does not add to the graph.
func wantOnlyClientModules(t *testing.T, app sandbox) {
	t.Helper()
	want := []string{"go", "1.27", "app", apiModule, moduleVersion, clientModule, moduleVersion}
	if got := strings.Fields(app.run(t, "go", "list", "-m", "-e", "go", "all")); !slices.Equal(got, want) {
		t.Fatalf("the application's modules are %v, want %v", got, want)
	}
}

// sandbox is a temporary directory in which git and go run without the user's settings, repository and module cache.
// They share only the build cache.
type sandbox struct {
	dir string
	env []string
}

func newSandbox(t *testing.T, env ...string) sandbox {
	t.Helper()
	inherited := slices.DeleteFunc(testcluster.BuildEnv(), func(variable string) bool {
		return strings.HasPrefix(variable, "GIT_") || strings.HasPrefix(variable, "GO")
	})
	return sandbox{dir: t.TempDir(), env: slices.Concat(inherited, []string{
		"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1",
		"GOENV=off", "GOPATH=" + t.TempDir(), "GOPROXY=off", "GOSUMDB=off", "GOTOOLCHAIN=local",
		"GOCACHE=" + strings.TrimSpace(run(t, nil, "go", "env", "GOCACHE")),
		"GOFLAGS=-modcacherw -trimpath", // -trimpath makes the build cache independent of the temporary directories
	}, env)}
}

func (s sandbox) command(t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = s.dir
	cmd.Env = s.env
	return cmd
}

// run runs a command that must succeed, and returns its trimmed output.
func (s sandbox) run(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := s.command(t, name, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s sandbox) write(t *testing.T, name, content string) {
	t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
