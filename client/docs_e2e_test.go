//go:build e2e

package client

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// snippetProgram wraps the examples that are not complete programs. Each becomes its own function.
const snippetProgram = `package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/elector"
)

var _ = fmt.Errorf
var _ = errors.Is
var _ = time.Second

func work(context.Context) { log.Print("working") }

func main() {
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	for i, example := range []func(context.Context, *client.Client) error{%s} {
		if err := example(context.Background(), c); err != nil {
			log.Fatalf("example %%d: %%v", i+1, err)
		}
	}
}
`

// TestDocs_GoClientExamples_Run runs the Go code in docs/go-client.md, unmodified, against a real sidecar.
func TestDocs_GoClientExamples_Run(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/go-client.md")
	if err != nil {
		t.Fatal(err)
	}
	programs, parts := []string{}, ""
	for _, m := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(page, -1) {
		if code := string(m[1]); strings.HasPrefix(code, "package main") {
			programs = append(programs, code)
		} else {
			parts += "\nfunc(ctx context.Context, c *client.Client) error {\n" + code + "\nreturn nil\n},\n"
		}
	}
	if len(programs) != 1 || strings.Count(parts, "func(ctx") < 5 {
		t.Fatalf("%d programs, and the parts %s", len(programs), parts)
	}
	for i, program := range append(programs, fmt.Sprintf(snippetProgram, parts)) {
		file := filepath.Join(t.TempDir(), "main.go")
		if err := os.WriteFile(file, []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
		run := exec.Command("go", "run", "-ldflags=-X github.com/sidelock/sidelock/client.defaultBaseURL="+defaultBaseURL, file)
		run.Env = chaos.BuildEnv()
		out, err := run.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "working") {
			t.Errorf("program %d: %v\n%s", i+1, err, out)
		}
	}
}
