//go:build e2e

package docker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// readmeBlock returns the content of the README's code block with the given info string.
func readmeBlock(t *testing.T, info string) string {
	t.Helper()
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(readme), "\n```"+info+"\n")
	if !found {
		t.Fatalf("the README has no code block marked %q", info)
	}
	content, _, _ := strings.Cut(rest, "\n```\n")
	return content
}

func TestReadme_ComposeExcerpt_IsPartOfComposeFile(t *testing.T) {
	file, err := os.ReadFile("../../deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var excerpt, whole map[string]any
	if err := yaml.Unmarshal([]byte(readmeBlock(t, "yaml compose")), &excerpt); err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(file, &whole); err != nil {
		t.Fatal(err)
	}
	checkExcerpt(t, "", excerpt, whole)
}

// checkExcerpt checks that each setting in excerpt has the same value in whole. Both are decoded YAML.
func checkExcerpt(t *testing.T, path string, excerpt, whole any) {
	t.Helper()
	settings, isMap := excerpt.(map[string]any)
	if !isMap {
		if !reflect.DeepEqual(excerpt, whole) {
			t.Errorf("%s is %v in the README, but %v in compose.yaml", path, excerpt, whole)
		}
		return
	}
	all, _ := whole.(map[string]any)
	for key, value := range settings {
		checkExcerpt(t, path+"."+key, value, all[key])
	}
}

// testReadme runs the commands of the README's sidecar section in the directory source, and compares their output with
// the page. The output of a command for which the page shows none, such as the build log, is ignored.
func testReadme(t *testing.T, source string) {
	t.Parallel()
	testenv.Require(t, "bash")
	shell := newComposeShell(t, source)
	t.Cleanup(func() { shell.mustRun("docker compose down -v --timeout 5 && docker image rm " + readmeImage) })

	for _, step := range strings.Split("\n"+readmeBlock(t, "console compose"), "\n$ ")[1:] {
		command, want, _ := strings.Cut(step, "\n")
		if dir, ok := strings.CutPrefix(command, "cd "); ok {
			shell.dir = filepath.Join(shell.dir, dir)
			continue
		}
		check := func() error {
			if got := shell.mustRun(command); want != "" && !matchesPage(want, got) {
				return fmt.Errorf("%s\ngot:  %s\nwant: %s", command, got, want)
			}
			return nil
		}
		if strings.Contains(command, "/metrics") {
			// Metrics describe the local replica, which may not have applied the latest entry yet.
			testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "the metrics to match the README", check)
		} else if err := check(); err != nil {
			t.Fatal(err)
		}
	}
}

// matchesPage reports whether output is what the page shows. The page adds spaces to JSON, and omits fields with "…".
func matchesPage(page, output string) bool {
	compact := strings.NewReplacer(`": `, `":`, `, `, `,`)
	pattern := strings.ReplaceAll(regexp.QuoteMeta(compact.Replace(page)), "…", ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(compact.Replace(output))
}

// readmeImage exists only once Compose has built it, as on a reader's machine. An attempt to pull it fails.
const readmeImage = "127.0.0.1:1/sidelock:test-readme"

// composeShell runs command lines that call Docker Compose, in a project of its own and on a free port.
type composeShell struct {
	t        *testing.T
	dir      string
	env      []string
	replacer *strings.Replacer
}

func newComposeShell(t *testing.T, dir string) *composeShell {
	// With the build arguments of buildImage, "up --build" finds every step in the build cache. They go into the copy
	// of compose.yaml, because a second file would make Compose 1 process the services in a random order.
	path := filepath.Join(dir, "deploy", "compose.yaml")
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	build := fmt.Sprintf("build: {context: .., args: {VERSION: %s, COMMIT: %q}}", version, commit)
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(string(file), "build: ..", build)), 0o644); err != nil {
		t.Fatal(err)
	}
	compose := strings.Join(composeCommand(t), " ")
	return &composeShell{
		t:   t,
		dir: dir,
		env: []string{
			"COMPOSE_FILE=compose.yaml",
			fmt.Sprintf("COMPOSE_PROJECT_NAME=sidelockreadme%d", os.Getpid()),
			"DOCKER_BUILDKIT=0",
			"PROMETHEUS_PORT=0",
			"SIDELOCK_IMAGE=" + readmeImage,
		},
		// Compose 1 needs -T to run a command without a terminal.
		replacer: strings.NewReplacer("docker compose exec", compose+" exec -T", "docker compose", compose),
	}
}

func (s *composeShell) mustRun(command string) string {
	s.t.Helper()
	out, err := runCommand(s.t, s.dir, s.env, "bash", "-o", "pipefail", "-c", s.replacer.Replace(command))
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}
