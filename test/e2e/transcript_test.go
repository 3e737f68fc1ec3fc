//go:build e2e

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// transcriptStep is one command of a transcript and the output that the page shows for it.
type transcriptStep struct {
	location string // page and line
	command  string
	want     string
	status   string // HTTP status from the command's trailing comment; "" if absent
}

// parseTranscripts returns the steps in a page's console blocks.
func parseTranscripts(page, text string) (steps []transcriptStep) {
	inside := false
	for i, l := range strings.Split(text, "\n") {
		switch {
		case strings.HasPrefix(l, "```"):
			inside = l == "```console"
		case inside && strings.HasPrefix(l, "$ "):
			command, comment, _ := strings.Cut(l[2:], " #")
			steps = append(steps, transcriptStep{location: fmt.Sprintf("%s:%d", page, i+1), command: strings.TrimSpace(command),
				status: regexp.MustCompile(`\d{3}$`).FindString(comment)})
		case inside:
			steps[len(steps)-1].want += l + "\n"
		}
	}
	return steps
}

// transcriptShell runs a page's commands with the real curl. It maps the page's ports to those of the cluster, and
// binds the page's tokens and lease IDs to the actual ones when they first appear.
type transcriptShell struct {
	t          testing.TB
	home       string
	bound      *bindings
	background []*shellJob // started with & and not yet waited for
}

type shellJob struct {
	cmd         *exec.Cmd
	out, status bytes.Buffer
	cancel      context.CancelFunc
}

func newShell(t testing.TB, g *testcluster.Cluster) *transcriptShell {
	t.Helper()
	rc := "silent\nshow-error\nwrite-out = \"%{stderr}%{http_code}\"\n"
	for i, n := range g.Nodes {
		rc += fmt.Sprintf("connect-to = \"localhost:%d:%s\"\n", 5625+10*i, n.API)
	}
	s := &transcriptShell{t: t, home: t.TempDir(), bound: newBindings()}
	if err := os.WriteFile(filepath.Join(s.home, ".curlrc"), []byte(rc), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *transcriptShell) start(command string) *shellJob {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	j := &shellJob{cmd: exec.CommandContext(ctx, "sh", "-c", "exec "+command), cancel: cancel}
	j.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CURL_HOME=" + s.home, "HOME=" + s.home}
	j.cmd.Stdout, j.cmd.Stderr = &j.out, &j.status
	if err := j.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(cancel)
	return j
}

func (s *transcriptShell) run(p transcriptStep) {
	s.t.Helper()
	if p.command == "wait" {
		if len(s.background) != 1 {
			s.t.Fatalf("%s: %d commands run behind", p.location, len(s.background))
		}
		j := s.background[0]
		s.background = nil
		s.check(p, s.finish(p, j))
		return
	}
	command := s.bound.substitute(p.command)
	if behind, ok := strings.CutSuffix(command, "&"); ok {
		s.background = append(s.background, s.start(behind))
		return
	}
	compare := func() error { return s.compare(p, s.finish(p, s.start(command))) }
	if len(s.background) > 0 && !strings.Contains(command, " -") || strings.Contains(command, "consistency=local") {
		// A background command may take effect late, and a local replica may lag, so retry.
		testcluster.Eventually(s.t, testenv.Timeout, fmt.Sprintf("%s: %s", p.location, command), compare)
		return
	}
	if err := compare(); err != nil {
		s.t.Fatalf("%s: %s\n%v", p.location, command, err)
	}
}

func (s *transcriptShell) finish(p transcriptStep, j *shellJob) *shellJob {
	s.t.Helper()
	defer j.cancel()
	if err := j.cmd.Wait(); err != nil {
		s.t.Fatalf("%s: %v: %v: %s", p.location, j.cmd, err, j.status.String())
	}
	return j
}

func (s *transcriptShell) check(p transcriptStep, j *shellJob) {
	s.t.Helper()
	if err := s.compare(p, j); err != nil {
		s.t.Fatalf("%s: %s\n%v", p.location, p.command, err)
	}
}

func (s *transcriptShell) compare(p transcriptStep, j *shellJob) error {
	if got := strings.TrimSpace(j.status.String()); p.status == "" || got != p.status {
		return fmt.Errorf("status %s, want %q as documented: %s", got, p.status, j.out.String())
	}
	want, got := p.want, strings.ReplaceAll(j.out.String(), "\r\n", "\n")
	if strings.HasPrefix(want, "HTTP/") {
		wantHead, wantBody, _ := strings.Cut(want, "\n\n")
		gotHead, gotBody, _ := strings.Cut(got, "\n\n")
		if err := matchHead(strings.Split(wantHead, "\n"), strings.Split(gotHead, "\n")); err != nil {
			return fmt.Errorf("%w\n%s", err, gotHead)
		}
		want, got = wantBody, gotBody
	}
	if strings.HasSuffix(p.command, "/v1/pipeline") {
		want, got = streamToArray(want), streamToArray(got)
	}
	trial := s.bound.clone()
	if err := trial.match(want, got); err != nil {
		return fmt.Errorf("%w\ncame:  %s", err, got)
	}
	s.bound = trial
	return nil
}

// matchHead compares headers line by line. A line with only an ellipsis matches any number of lines.
func matchHead(want, got []string) error {
	for i, w := range want {
		if w == "…" {
			if i+1 == len(want) {
				return nil
			}
			for len(got) > 0 && !sameHeader(want[i+1], got[0]) {
				got = got[1:]
			}
			continue
		}
		if len(got) == 0 || !sameHeader(w, got[0]) {
			return fmt.Errorf("no header %q", w)
		}
		got = got[1:]
	}
	if len(got) > 0 {
		return fmt.Errorf("header %q is not on the page", got[0])
	}
	return nil
}

var digitsPattern = regexp.MustCompile(`\d+`)

func sameHeader(want, got string) bool {
	if name, _, _ := strings.Cut(want, ":"); name == "Sidelock-Index" || name == "Sidelock-Staleness-Ms" {
		return digitsPattern.ReplaceAllString(want, "0") == digitsPattern.ReplaceAllString(got, "0")
	}
	return want == got
}

func (s *transcriptShell) wantNoBackgroundJobs() {
	s.t.Helper()
	if len(s.background) > 0 {
		s.t.Errorf("the page never waits for its background jobs")
	}
}

// streamToArray turns lines of JSON into one array. It omits keepalive events, which depend on timing.
func streamToArray(stream string) string {
	lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(stream), "\n"), func(line string) bool {
		return strings.Contains(line, `"event":"keepalive"`)
	})
	return "[" + strings.Join(lines, ",") + "]"
}
