//go:build e2e

package recipes_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// through starts a proxy to a sidecar. It answers a request itself if instead returns true.
func through(t *testing.T, n *chaos.Node, instead func(http.ResponseWriter, *http.Request) bool) string {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.API})
	proxy.FlushInterval = -1 // streams
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !instead(w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return s.URL
}

func TestHoldScript_ReleaseRefused_IsRepeated(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	var releases atomic.Int32
	sidecar := through(t, g.Nodes[0], func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodDelete || releases.Add(1) > 1 {
			return false
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, "no leader")
		return true
	})
	x := open(t, g, "SIDELOCK_SERVER="+sidecar)
	x.do("./hold.sh again -- echo working 2>/dev/null", "working")
	if n := releases.Load(); n != 2 {
		t.Errorf("the script tried %d times to release the lock", n)
	}
}

// TestHoldScript_SidecarPausedWhenAsked_RunsCommand: it reads the request after the whole TTL, and
// renews the lock from then on.
func TestHoldScript_SidecarPausedWhenAsked_RunsCommand(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	var asked atomic.Int32
	sidecar := through(t, g.Nodes[0], func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost && asked.Add(1) == 1 {
			<-time.After(4 * time.Second)
		}
		return false
	})
	x := open(t, g, "SIDELOCK_SERVER="+sidecar)
	x.do("./hold.sh paused ttl=4s -- sh -c 'sleep 0.3; echo working'", "working")
}

func TestHoldScript_Command_InheritsNoStream(t *testing.T) {
	t.Parallel()
	x := open(t, chaos.Start(t, 1))
	const files = `sh -c 'ls /proc/$$/fd'`
	x.do(files + " >plain")
	x.do("./hold.sh files -- " + files + " >held")
	x.do("diff plain held && echo the same", "the same")
}

func TestLockScript_HangUpOrFailure_Releases(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	x := open(t, g, "TTL=60") // so that the lock does not expire within the test
	x.do("./lock.sh locks/hang-up 2>/dev/null &", "working, token 1763846400000041")
	x.do("kill -HUP $!; wait", "stopped")
	awaitFree(t, g, "hang-up")
	x.edit("lock.sh", "sleep 1 & # a step", "false & # a step")
	x.do("./lock.sh locks/failure 2>/dev/null", "working, token 1763846400000042", "stopped")
	awaitFree(t, g, "failure")
}

func awaitFree(t *testing.T, g *chaos.Group, lock string) {
	t.Helper()
	chaos.Until(t, 15*time.Second, lock+" to be free", func() error {
		if a := g.Nodes[0].Get("/v1/locks/" + lock); a.Body.State != "free" {
			return errors.New(a.Body.State)
		}
		return nil
	})
}

func TestLockScript_BodyMissing_AsksAgain(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	var asked atomic.Int32
	sidecar := through(t, g.Nodes[0], func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || asked.Add(1) > 1 {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body) // else net/http does not notice that the client has hung up
		w.Header().Set("Content-Length", "100")
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return true
	})
	x := open(t, g, "SIDELOCK_SERVER="+sidecar)
	x.do("./lock.sh locks/no-body 2 2>/dev/null", "working, token 1763846400000041", "stopped")
	if n := asked.Load(); n < 2 {
		t.Errorf("the script renewed %d times", n)
	}
}

// wrapCurl returns a directory with a curl that first runs a line of shell.
func wrapCurl(t *testing.T, line string) (dir string) {
	t.Helper()
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	script := "#!/bin/sh\n" + line + "\nexec " + curl + ` "$@"` + "\n"
	if err := os.WriteFile(dir+"/curl", []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Debian 10 and RHEL 8 have curl 7.64 and 7.61.
func TestScripts_CurlOf2018_RepeatBrokenCalls(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	var calls atomic.Int32
	sidecar := through(t, g.Nodes[0], func(http.ResponseWriter, *http.Request) bool {
		if calls.Add(1) == 1 {
			panic(http.ErrAbortHandler) // closes the connection
		}
		return false
	})
	bin := wrapCurl(t, `for a; do
	case $a in --retry-all-errors | --fail-with-body | --no-progress-meter | --json)
		echo "curl: option $a: is unknown" >&2
		exit 2 ;;
	esac
done`)
	x := open(t, g, "PATH="+bin+":"+os.Getenv("PATH"), "SIDELOCK_SERVER="+sidecar)
	x.do("./with-lock.sh old-curl 0 -- echo working 2>/dev/null", "working")
	x.do("./hold.sh old-curl -- echo working 2>/dev/null", "working") // curl names each broken stream
	x.do("./lock.sh locks/old-curl 1 | cut -d, -f1", "working", "stopped")
	awaitFree(t, g, "old-curl")
}

// TestExamples_KeyAndLease_StaySecret: other users can read the arguments of programs, and a proxy
// reads everything.
func TestExamples_KeyAndLease_StaySecret(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	const key = "a-key-that-is-sent-with-every-request"
	sidecar := through(t, g.Nodes[0], func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Authorization") == "Bearer "+key {
			return false
		}
		w.WriteHeader(http.StatusUnauthorized)
		return true
	})
	bin := wrapCurl(t, `echo "$*" >>"$(dirname "$0")/seen"`)
	x := open(t, g, "PATH="+bin+":"+os.Getenv("PATH"), "SIDELOCK_SERVER="+sidecar, "SIDELOCK_API_KEY="+key,
		"http_proxy=http://127.0.0.1:1")
	x.do("./with-lock.sh script 0 -- sh -c 'echo working ${SIDELOCK_API_KEY-without the key}'", "working without the key")
	x.do("./hold.sh script -- sh -c 'echo working ${SIDELOCK_API_KEY-without the key}'", "working without the key")
	x.do("./history.sh script | grep -c granted", "2")
	x.do("./lock.sh locks/script 1", "working, token 1763846400000050", "stopped")
	x.do("grep -c v1/locks "+bin+"/seen | sed 's/^[1-9].*/many/'", "many")
	x.do("grep -e lease= -e "+key+" "+bin+"/seen || echo none", "none")
}
