//go:build e2e

package recipes_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestLanguagesPage_Terminal_IsTrue(t *testing.T) {
	t.Parallel()
	p := readPage(t, languagesPage)
	if len(p.blocks) != 1 || !p.blocks[0].uses("./lock.sh ") {
		t.Fatalf("%s: want one terminal, which runs ./lock.sh", languagesPage)
	}
	open(t, chaos.Start(t, 3)).runAll(p.blocks[0])
}

// TestLockScript_SidecarHangs_StopsInTime: nobody can tell it anything. When the sidecar goes on, the
// script waits for the lock again.
func TestLockScript_SidecarHangs_StopsInTime(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	locks, election := open(t, g), open(t, g)
	const run, quiet = "TTL=15 ./lock.sh ", " 2>/dev/null &"
	locks.do(run+"locks/bash"+quiet, "working, token 1763846400000041")
	election.do(run+"elections/bash"+quiet, "working, token 1763846400000041")
	election.do("SIDELOCK_SERVER=http://localhost:5635 " + run + "elections/bash" + quiet)
	election.run(step{at: "here", command: "curl -s localhost:5635/v1/elections/bash | jq '.candidates | length'",
		status: "200", want: []string{"1"}})
	granted := make(chan chaos.Answer, 1)
	go func() { granted <- g.Nodes[1].Post("/v1/locks/bash", "wait", "50s", "ttl", "1s", "owner", "another") }()
	chaos.Until(t, lookWithin, "another to wait", func() error {
		if a := g.Nodes[1].Get("/v1/locks/bash"); len(a.Body.Queue) != 1 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	t.Cleanup(g.Nodes[0].Resume) // before the terminals end, whose programs release
	g.Nodes[0].Pause()
	if a := <-granted; a.Status != 201 {
		t.Fatal(a)
	}
	if locks.lastLine() != "stopped" {
		t.Error("still at work when another has the lock")
	}
	// The lines of both candidates, in the order in which they were printed.
	election.expect(step{at: "here"}, []string{"stopped", "working, token 1763846400000042"}, false)
	g.Nodes[0].Resume()
	locks.expect(step{at: "here"}, []string{"working, token 1763846400000043"}, false)
}

func TestLockScript_AskedToStop_EndsStepBeforeRelease(t *testing.T) {
	t.Parallel()
	const step, long = "    sleep 1 & # a step",
		"    (trap '' TERM; echo the step begins; sleep 2; echo the step has ended) & # a step"
	x := open(t, chaos.Start(t, 1))
	x.edit("lock.sh", step, long)
	x.do("./lock.sh locks/asked-to-stop &", "working, token 1763846400000041", "the step begins")
	x.do("kill $!")
	x.await("the step has ended", "stopped")
}

func TestLockScript_WrongName_SaysWhatIsRight(t *testing.T) {
	t.Parallel()
	x := open(t, chaos.Start(t, 1))
	x.do("./lock.sh locks/- &", "…A-Z a-z 0-9 . _ : -…")
}

// lastLine takes all lines that have come, and returns the last one. A program on a busy machine
// may stop and go on before.
func (x *terminal) lastLine() (last string) {
	for {
		select {
		case line, more := <-x.lines:
			if !more {
				return last
			}
			last = line
		default:
			return last
		}
	}
}

// TestLockScript_LockHeld_StaysInQueue: a program that asks again is the last in the queue.
func TestLockScript_LockHeld_StaysInQueue(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	asked := make(chan string, 100)
	sidecar := through(t, g.Nodes[0], func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			form, _ := url.ParseQuery(string(body))
			asked <- form.Get("wait")
		}
		return false
	})
	x := open(t, g, "SIDELOCK_SERVER="+sidecar)
	x.do("./lock.sh locks/busy 1", "working, token 1763846400000041", "stopped")
	if d, err := time.ParseDuration(<-asked); err != nil || d < time.Hour {
		t.Errorf("the script waits for %s", d)
	}
}

func TestLockScript_AddressWithoutScheme_Works(t *testing.T) {
	t.Parallel()
	x := open(t, chaos.Start(t, 1))
	x.do("export SIDELOCK_SERVER=${SIDELOCK_SERVER#http://}")
	x.do("./lock.sh locks/plain 1", "working, token 1763846400000041", "stopped")
}

// shops are the examples of the clients that are one file, by the program that runs them.
var shops = map[string]string{"python3": "shop.py", "node": "shop.mjs", "java": "Shop.java"}

// howToRun matches the command in the head of a shop, and what prepares it.
var howToRun = regexp.MustCompile(`Run: (?:(.*) && )?(.*) pay\|report\|mail\n`)

func TestShop_EachLanguage_DoesWhatItSays(t *testing.T) {
	t.Parallel()
	clients, err := filepath.Abs(filepath.Join("..", "..", "sdk"))
	if err != nil {
		t.Fatal(err)
	}
	for program, source := range shops {
		t.Run(program, func(t *testing.T) {
			testenv.Require(t, program)
			g := chaos.Start(t, 1)
			x := open(t, g, "CLIENTS="+clients)
			text := strings.ReplaceAll(readText(t, "examples/"+source), "../sdk", "$CLIENTS")
			how := howToRun.FindStringSubmatch(text)
			if how == nil {
				t.Fatalf("%s does not say how to run it", source)
			}
			run := how[2]
			x.do(how[1])
			x.do(run+" pay", "paying order 17 token 1763846400000041")
			x.do(run+" report; echo $?", "reporting", "0")
			x.do(run+" report; echo $?", "not started: lock report: …", "0")
			if a := g.Nodes[0].Post("/v1/locks/order-17"); a.Status != 201 {
				t.Fatal(a)
			}
			x.do(run+" pay; echo $?", "not started: lock order-17 is held by n1", "75")
			x.do(run+" mail &", "sending mail, token 1763846400000043")
			x.do("kill -9 $!; "+run+" mail &", "…", "sending mail, token 1763846400000044")
		})
	}
}
