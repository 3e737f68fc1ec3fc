package cli

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/cli/internal/process"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// shellIdioms holds Bash scripts in which $LOCK is flock(1) or `sidelock run`, and the words that they print with each.
var shellIdioms = []struct{ name, script, flock, run string }{
	{"exit code", `$LOCK sh -c 'exit 7'; echo $?`, "7", "7"},
	{"death by signal", `$LOCK sh -c 'kill $$'; echo $?`, "143", "143"},
	{"set -e", `(set -e; $LOCK false; echo continued); echo $?`, "1", "1"},
	{"arguments", `$LOCK printf '[%s]' '' 'a b' -- --help '*'`, "[][a b][--][--help][*]", "[][a b][--][--help][*]"},
	{"pipeline", `echo a | $LOCK tr a b | tr b c`, "c", "c"},
	{"reader exits early", `$LOCK yes | head -1; echo ${PIPESTATUS[0]}`, "y 141", "y 141"},
	{"here string", `$LOCK cat <<<a`, "a", "a"},
	{"while read", `seq 2 | while read n; do $LOCK echo $n; done`, "1 2", "1 2"},
	{"command substitution", `echo "[$($LOCK echo a)]"`, "[a]", "[a]"},
	{"redirections", `echo a >log; $LOCK sh -c 'echo b; echo c >&2' >>log 2>&1; grep -x . log`, "a b c", "a b c"},
	{"extra descriptors", `$LOCK sh -c 'cat <&3 >&9' 3<<<a 9>&1`, "a", "a"},
	{"input substitution", `$LOCK cat <(echo a) <(echo b)`, "a b", "a b"},
	{"log filter", `$LOCK bash -c 'exec > >(while read n; do sleep 0.02; echo $n; done); seq 10; exit 1' | wc -l`, "10", "10"},
	{"compressor", `$LOCK bash -c 'echo a > >(sleep 0.2; gzip >a.gz)' && $LOCK gzip -dc a.gz`, "a", "a"},
	{"background child keeps the lock", `$LOCK sh -c '(sleep 0.2; echo a) &' && $LOCK echo b`, "a b", "a b"},
	{"child in its own group", `$LOCK bash -c 'set -m; (sleep 0.2; echo a) &' && $LOCK echo b`, "a b", "a b"},
	{"zombie of a daemon", `$LOCK sh -c '(sleep 0.2 & exec setsid sleep 1000) >&- 2>&- & echo $! >pid'; echo $?; kill $(<pid)`, "0", "0"},
	{"background job", `$LOCK sh -c 'exit 3' & wait $!; echo $?`, "3", "3"},
	{"exec", `exec $LOCK echo a`, "a", "a"},
	{"xargs", `seq 2 | xargs -n1 $LOCK echo`, "1 2", "1 2"},
	{"variables and functions", `f() { echo $A; }; export -f f; A=b=c $LOCK bash -c f`, "b=c", "b=c"},
	{"umask and ulimit", `umask 027; ulimit -Sn 200; $LOCK sh -c 'umask; ulimit -n'`, "0027 200", "0027 200"},
	{"nohup", `nohup $LOCK sh -c 'kill -HUP $PPID $PROGRAM_PID $$; echo a'`, "a", "a"},
	{"no shebang line", `echo 'echo $1' >job; chmod +x job; $LOCK ./job a`, "a", "a"},

	// "Differences from flock" in docs/guides/run-a-command.md explains these differences.
	{"missing command", `$LOCK ./job; echo $?`, "69", "127"},
	{"not executable", `touch job; $LOCK ./job; echo $?`, "69", "126"},
	{"dot in PATH", `touch job.sh; chmod +x job.sh; PATH=.:$PATH $LOCK job.sh; echo $?`, "0", "127"},
	{"command string", `$LOCK -c true; echo $?`, "0", "127"},
	{"descriptor as lock", `${LOCK%% nightly*} 9 9>file; echo $?`, "0", "2"},
	{"daemon", `${LOCK/=1h/=0s} sh -c 'sleep 1000 >&- & echo $! >pid'; echo $?; kill $(<pid); echo $?`, "0 0", "1 1"},
	{"kill 0", `trap 'echo caller' TERM; $LOCK sh -c 'kill 0'; echo $?`, "caller 143", "143"},
	{"SIGTERM to the wrapper",
		`$LOCK sh -c 'trap "exit 5" TERM; p=${PROGRAM_PID-$PPID}; kill $p; while kill -0 $p; do sleep 0.02; done'; echo $?`, "143", "5"},
	{"ignored signal", `trap '' PIPE; $LOCK sh -c 'kill -PIPE $$'; echo $?`, "0", "141"},
	{"closed output", `$LOCK sh -c 'echo a' >&-; echo $?`, "1", "0"},
}

// lockWrappers holds the values of $LOCK, in a script whose first argument is the program.
var lockWrappers = map[string]string{"flock": "flock nightly", "run": "$1 run nightly --linger=1h --ttl 1h --"}

// bashWithLock returns a shell that runs script with one of the lockWrappers.
func bashWithLock(t *testing.T, wrapper, script string) *exec.Cmd {
	testenv.Require(t, "bash", "flock", "gzip", "xargs")
	shell := exec.Command("bash", "-c", fmt.Sprintf("LOCK=%q; %s", lockWrappers[wrapper], script), "bash")
	shell.Dir = t.TempDir()
	return shell
}

func TestRun_ShellIdioms_MatchFlock(t *testing.T) {
	t.Parallel()
	for _, idiom := range shellIdioms {
		for wrapper, want := range map[string]string{"flock": idiom.flock, "run": idiom.run} {
			t.Run(idiom.name+"/"+wrapper, func(t *testing.T) {
				t.Parallel()
				s := newFakeSidecar(t)
				grantEverything(t, s)
				shell := bashWithLock(t, wrapper, idiom.script)
				shell.SysProcAttr = process.NewSessionAttr() // confines kill 0
				p := startSidelockWith(t, shell, s)
				p.wantExit(ExitOK)
				if got := strings.Join(strings.Fields(p.out.String()), " "); got != want {
					t.Errorf("%s: got %q, want %q\n%s", idiom.script, got, want, p.log)
				}
			})
		}
	}
}

// readsTerminal is a script that takes the terminal, and prints "ready" after a line has been typed. The shell is gone by
// then, because it could lose a SIGINT that arrives just before an exec.
const readsTerminal = `stty sane; exec sed -n "1s/.*/ready/p"`

func TestRun_CtrlC_StopsCallingScriptLikeFlock(t *testing.T) {
	t.Parallel()
	for name, step := range map[string]string{
		"plain":                `mkfifo fifo; exec <>fifo; echo ready >fifo; exec cat`,
		"trap":                 `trap "exit 0" INT; echo ready; while :; do sleep 0.05; done`,
		"command has terminal": readsTerminal,
	} {
		for wrapper := range lockWrappers {
			t.Run(name+"/"+wrapper, func(t *testing.T) {
				t.Parallel()
				s := newFakeSidecar(t)
				p, keyboard := startOnTerminalWith(t, bashWithLock(t, wrapper, "$LOCK bash -c '"+step+"'; echo continued"), s)
				if wrapper == "run" {
					s.nextStream(t).grantLock(17, longTTL, longTTL)
				}
				typeKeys(t, keyboard, "\n")
				p.out.await(t, "ready")
				typeKeys(t, keyboard, "\x03")
				if wrapper == "run" {
					close(s.nextRelease(t).proceed)
				}
				p.wantExit(diedOfSIGINT)
			})
		}
	}
}

func TestRun_SIGINTFromKill_DoesNotReachCallingScript(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	grantEverything(t, s)
	script := `trap 'exit 9' INT; $LOCK sh -c 'echo run $PROGRAM_PID; ` + readsTerminal + `'; exit $?`
	p, keyboard := startOnTerminalWith(t, bashWithLock(t, "run", script), s)
	p.jobPID, _ = strconv.Atoi(p.out.await(t, `run (\d+)\s`)[1])
	typeKeys(t, keyboard, "\n")
	p.out.await(t, "ready")
	p.signal(syscall.SIGINT)
	p.wantExit(ExitSignalBase + int(syscall.SIGINT))
}

// The entry point of a container leads process group 1, and kill(-1) signals every process except that one.
func TestRun_CtrlCInProcessGroup1_SignalsOnlyThatGroup(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "true").CombinedOutput(); err != nil {
		testenv.Unavailable(t, "cannot create a PID namespace with unshare: %v %s", err, out)
	}
	s := newFakeSidecar(t)
	grantEverything(t, s)
	shell := bashWithLock(t, "run", `mount -t proc proc /proc; trap 'interrupted=yes' INT
		set -m; sleep 1000 & set +m
		$LOCK sh -c '`+readsTerminal+`'
		kill $!; wait $!; echo "result: $? $interrupted."`)
	shell.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: syscall.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: syscall.Getgid(), Size: 1}},
	}
	p, keyboard := startOnTerminalWith(t, shell, s)
	typeKeys(t, keyboard, "\n")
	p.out.await(t, "ready")
	typeKeys(t, keyboard, ctrlC)
	if got := p.out.await(t, `result: (.*)\.`)[1]; got != "143 yes" {
		t.Errorf("got %q, want SIGTERM (143) for the other job and SIGINT for the script", got)
	}
}
