package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/server/config"
)

// mustNotContain fails the test if text contains any of parts.
func mustNotContain(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) {
			t.Errorf("%q is in:\n%s", part, text)
		}
	}
}

func TestAdvise_SuggestsStartingSidecarOnlyIfLocalAndDown(t *testing.T) {
	refused := fmt.Errorf("%w: %w", client.ErrUnavailable, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
	advise := func(err error, server string) string { return (&invocation{serverURL: server}).adviceForError(err) }
	const steps = ": read the end of its log, start it (`sidelock serve --help`), or run `sidelock status` on another machine"
	for server, where := range map[string]string{defaultServer: "at " + defaultServer, "http://127.0.0.1:15625": "at http://127.0.0.1:15625",
		"https://[::1]:5625": "at https://[::1]:5625", "unix:///run/s": "at unix:///run/s"} {
		if got, want := advise(refused, server), "no sidecar is running "+where+steps; got != want {
			t.Errorf("%s: got %q, want %q", server, got, want)
		}
	}
	mustContain(t, advise(refused, "http://x"), "check --server, which is http://x")
	hangs := advise(fmt.Errorf("%w: %w", client.ErrUnavailable, os.ErrDeadlineExceeded), "http://x")
	mustContain(t, hangs, "see the sidecar's log", "check --server, which is http://x")
	mustNotContain(t, hangs, "no sidecar is running")
	s := newFakeSidecar(t)
	out := invoke(t, nil, "status", "--server", "https"+strings.TrimPrefix(s.URL, "http"))
	mustContain(t, out.stderr, "does not support TLS", "use an http:// address")
	mustNotContain(t, out.stderr, "no sidecar is running")
}

func TestAdvise_CertificateRejected_DependsOnCause(t *testing.T) {
	for flag, cause := range map[string]error{"--api-ca": x509.UnknownAuthorityError{}, "--server": x509.HostnameError{}} {
		mustContain(t, new(invocation).adviceForError(&tls.CertificateVerificationError{Err: cause}), flag)
	}
}

// The default data directory is named sidelock, so its path resembles the error prefix.
func TestExplain_PathEndsInSidelock_KeepsPath(t *testing.T) {
	for text, want := range map[string]string{
		"/var/lib/sidelock: data directory is in use":  "/var/lib/sidelock: data directory is in use",
		"open sidelock: no such file":                  "open sidelock: no such file",
		"sidelock: get: ended; then: sidelock: closed": "get: ended; then: closed",
	} {
		if got := (&invocation{}).describeError(errors.New(text)); got != want {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestServerFlag_SecretInURL_IsNotEchoed(t *testing.T) {
	for _, server := range []string{"https://user:s3cr3t@host", "http://user:s3cr3t@host", "https://host?key=s3cr3t"} {
		for _, more := range [][]string{nil, {"--api-ca", writeConfigFile(t, "none")}} {
			out := invoke(t, nil, append([]string{"status", "--server", server}, more...)...)
			if out.code != ExitUsage {
				t.Errorf("exit code %d", out.code)
			}
			mustNotContain(t, out.stderr, "s3cr3t")
		}
	}
}

// A member that has just joined or restarted briefly appears unreachable.
func TestStatus_MemberBrieflyUnreachable_PollsAgain(t *testing.T) {
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		late := strings.NewReplacer(`"healthy":false`, `"healthy":true`).Replace(voterDown)
		early := clusterJSON(leaderOne, "0", voterOne, voterTwo, voterDown)
		s.overrideFirst("GET /v1/cluster", 2, strings.Replace(early, "healthy: all is well", "too early", 1))
		s.on("GET /v1/cluster", 200, clusterJSON(leaderOne, "1", voterOne, voterTwo, late))
		mustContain(t, invokeOn(t, s, ExitOK, "status").stdout, "healthy: all is well")
	})
}

func TestShorthand_MatchesLongForm(t *testing.T) {
	for short, full := range map[string]string{"": "--help", "help": "--help", "help run": "run --help",
		"-v": "--version"} {
		got, want := invoke(t, nil, strings.Fields(short)...), invoke(t, nil, strings.Fields(full)...)
		if got.code != ExitOK || got.stdout == "" || got.stdout != want.stdout {
			t.Errorf("%q: exit code %d\n%s%s", short, got.code, got.stdout, got.stderr)
		}
	}
}

func TestExplain_NoRaftLeader_GivesOnePieceOfAdvice(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("GET /v1/cluster", 503,
		`{"code":"no_leader","title":"No Raft leader","status":503,"detail":"none was found; see GET /v1/cluster"}`)
	out := invokeOn(t, s, ExitFailed, "member", "list")
	if want := "sidelock member list: GET /v1/cluster: No Raft leader (no_leader); `sidelock status` shows what is wrong with the cluster\n"; out.stderr != want {
		t.Errorf("got %q, want %q", out.stderr, want)
	}
}

func TestShow_ElectionName_NeedsNoKindFlag(t *testing.T) {
	s, _ := newAdminSidecar(t)
	s.on("GET /v1/locks/boss", 200, `{"name":"boss","state":"free","limit":1,"holders":[],"queue":[],"index":3}`)
	s.on("GET /v1/elections/boss/history", 200, nightlyHistory)
	mustContain(t, invokeOn(t, s, ExitOK, "show", "boss").stdout, "election boss has a leader, value 10.0.0.1:8080\n", "expired         web-2")
	mustContain(t, invokeOn(t, s, ExitOK, "show", "boss", "--output", "json").stdout, `"election"`)

	s.on("GET /v1/locks/boss/history", 200, nightlyHistory)
	mustContain(t, invokeOn(t, s, ExitOK, "show", "boss").stdout, "lock boss is free", "pass --kind election")
	mustNotContain(t, invokeOn(t, s, ExitOK, "show", "boss", "--kind", "lock").stdout, "--kind")
	mustNotContain(t, invokeOn(t, s, ExitOK, "show", "idle").stdout, "election")
}

func TestServe_AdminSocketPathTooLong_Warns(t *testing.T) {
	long := "/" + strings.Repeat("x", config.MaxSocketPathLen-len("/"+config.AdminSocketName))
	cfg := mustServe(t, nil, "--data-dir", long)
	mustContain(t, strings.Join(cfg.Warnings, "\n"), "is too long for a socket", "choose a shorter --data-dir")
	if w := mustServe(t, nil, "--bootstrap-expect", "1", "--data-dir", long[:len(long)-1]).Warnings; len(w) > 0 {
		t.Errorf("%v", w)
	}
}
