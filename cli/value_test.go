//go:build unix

package cli

import (
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/clienttest"
)

// valueFixture runs value commands against a sidecar that stores values.
type valueFixture struct {
	t *testing.T
	*clienttest.Sidecar
	server fakeSidecar
}

func newValueFixture(t *testing.T) *valueFixture {
	v := &valueFixture{t: t, Sidecar: clienttest.New(t)}
	v.server.Server = httptest.NewServer(v.Sidecar)
	t.Cleanup(v.server.Close)
	return v
}

// run runs `sidelock value …` with the given standard input. Leading words of the form NAME=VALUE are environment
// variables.
func (v *valueFixture) run(stdin string, code int, words ...string) (stdout, stderr string) {
	v.t.Helper()
	path := filepath.Join(v.t.TempDir(), "stdin")
	if err := os.WriteFile(path, []byte(stdin), 0o600); err != nil {
		v.t.Fatal(err)
	}
	in, err := os.Open(path)
	if err != nil {
		v.t.Fatal(err)
	}
	defer in.Close()
	cmd := &exec.Cmd{Stdin: in, Env: os.Environ()}
	for strings.Contains(words[0], "=") {
		cmd.Env, words = append(cmd.Env, words[0]), words[1:]
	}
	p := startSidelockWith(v.t, cmd, &v.server, append([]string{"value"}, words...)...)
	if got := p.awaitExit(); got != code {
		v.t.Errorf("value %q: exit code %d, want %d: %s", words, got, code, p.log)
	}
	return p.out.String(), p.log.String()
}

// wantOutput runs `sidelock value …` and checks what it prints.
func (v *valueFixture) wantOutput(stdout string, words ...string) {
	v.t.Helper()
	if got, _ := v.run("", ExitOK, words...); got != stdout {
		v.t.Errorf("value %q printed %q, want %q", words, got, stdout)
	}
}

func TestValue_UnderLock_UsesEnclosingToken(t *testing.T) {
	t.Parallel()
	v := newValueFixture(t)
	l, err := v.Client().Lock(t.Context(), "import", client.LockOptions{TTL: longTTL})
	if err != nil {
		t.Fatal(err)
	}
	lock, fence, held := "SIDELOCK_LOCK=import", "FENCING_TOKEN="+formatToken(l.Token()), "SIDELOCK_HELD=lock/import/"+formatToken(l.Token())
	v.wantOutput("", lock, fence, "get", "import")
	v.wantOutput("", lock, fence, "set", "import", "row 4")
	v.wantOutput("row 4", lock, fence, "get", "import")
	if saved, err := l.Load(t.Context()); string(saved) != "row 4" || err != nil {
		t.Errorf("loaded %q, %v", saved, err)
	}
	// Inside a nested lock, a write to the outer lock still uses the outer grant's token.
	v.wantOutput("", "SIDELOCK_LOCK=other", "FENCING_TOKEN=1", held, "set", "import", "row 5")
	_, stderr := v.run("", ExitUsage, lock, "set", "import", "row 6")
	mustContain(t, stderr, "FENCING_TOKEN is missing")
	_, stderr = v.run("", ExitUsage, lock, fence, "set", "row-6")
	mustContain(t, stderr, "VALUE is missing; usage: sidelock value set NAME VALUE")
	if err := l.Release(t.Context()); err != nil {
		t.Error(err)
	}
	for _, words := range [][]string{{lock, fence, "set", "import", "row 6"}, {lock, fence, "delete", "import"},
		{"SIDELOCK_LOCK=other", "FENCING_TOKEN=1", held, "set", "import", "row 6"}} {
		_, stderr := v.run("", ExitLockLost, words...)
		mustContain(t, stderr, "nothing was written: lock import is no longer held with token "+formatToken(l.Token()))
	}
	v.wantOutput("row 5", "get", "import")
}

func TestValue_HeldLockWithoutToken_SaysWhatToPass(t *testing.T) {
	t.Parallel()
	v := newValueFixture(t)
	l, err := v.Client().Lock(t.Context(), "import", client.LockOptions{TTL: longTTL})
	if err != nil {
		t.Fatal(err)
	}
	v.wantOutput("", "set", "import", "900", "--token", formatToken(l.Token()))
	for _, write := range [][]string{{"set", "import", "3"}, {"delete", "import"}} {
		_, stderr := v.run("", ExitLockHeld, write...)
		mustContain(t, stderr, "nothing was written", "--token", "--lease-file")
		v.run("", ExitFailed, append(write, "--lease-file", "missing")...)
		v.run("", ExitUsage, append(write, "--lease-file", "lease", "--token", "1")...)
	}
	v.wantOutput("900", "get", "import")
	if err := l.Release(t.Context()); err != nil {
		t.Error(err)
	}
	v.wantOutput("", "set", "import", "3")
}

func TestValue_Set_RejectsEmptyOversizedOrChanged(t *testing.T) {
	t.Parallel()
	v := newValueFixture(t)
	for _, c := range []struct {
		stdin  string
		code   int
		words  string
		stderr string
	}{
		{"", ExitUsage, "get", "NAME is missing; usage: sidelock value get NAME"},
		{"", ExitUsage, "set a -", "the value is empty, and nothing was written"},
		{strings.Repeat("a", 32<<10+1), ExitUsage, "set a -", "exceeds the limit of 32768 bytes"},
		{"a\x00\xff\n", ExitOK, "set a --version 0 -", ""},
		{"", ExitUsage, "set a -5", "to pass an argument that starts with a dash, put -- before it"},
		{"", ExitLockHeld, "set a --version 0 -- -5", "has changed since version 0"},
		{"", ExitLockHeld, "delete a --version 7", "has changed since version 7"},
	} {
		_, stderr := v.run(c.stdin, c.code, strings.Fields(c.words)...)
		mustContain(t, stderr, c.stderr)
	}
	v.wantOutput("a\x00\xff\n", "get", "a")
	v.wantOutput("", "delete", "a")
	v.wantOutput("", "get", "a")
}

func TestValue_List_FiltersByPrefixAndSanitizes(t *testing.T) {
	t.Parallel()
	v := newValueFixture(t)
	v.run("<row 4>\n", ExitOK, "set", "text", "-")
	v.wantOutput("", "set", "other", "1")
	table, _ := v.run("", ExitOK, "list", "--prefix", "t")
	mustContain(t, table, "LOCK  VALUE     BYTES  VERSION", "text  <row 4>\uFFFD  8")
	if strings.Contains(table, "other") {
		t.Errorf("listed a name without the prefix:\n%s", table)
	}
}
