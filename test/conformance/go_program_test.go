//go:build e2e

package conformance

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/client"
)

// goProgramEnv names the environment variable that makes this test binary run as the Go conformance program.
const goProgramEnv = "CONFORMANCE_GO"

var errTaskFailed = errors.New("the work has failed")

// worker runs the tasks of the Go conformance program.
type worker struct {
	c        *client.Client
	mu       sync.Mutex
	commands map[string]chan string
}

func runGoProgram() {
	var options []client.Option
	if ca, err := os.ReadFile(os.Getenv("SIDELOCK_API_CA")); err == nil {
		options = append(options, client.WithCA(ca))
	}
	if file := os.Getenv("SIDELOCK_API_KEY_FILE"); file != "" {
		options = append(options, client.WithAPIKeyFile(file))
	} else if key := os.Getenv("SIDELOCK_API_KEY"); key != "" {
		options = append(options, client.WithAPIKey(key))
	}
	c, err := client.New("", options...)
	if err != nil {
		panic(err)
	}
	w := &worker{c: c, commands: map[string]chan string{}}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		word := strings.Fields(lines.Text())
		switch word[0] {
		case "lock":
			go w.lock(word[1], word[2], word[3], client.LockOptions{TTL: parseSeconds(word[4]), Round: strings.Join(word[5:], "")})
		case "lead":
			go w.lead(word[1], word[2], parseSeconds(word[3]))
		default:
			w.commandChan(word[1]) <- word[0] + " " + strings.Join(word[2:], " ")
		}
	}
}

func parseSeconds(text string) time.Duration {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		panic(err)
	}
	return time.Duration(n * float64(time.Second))
}

func (w *worker) commandChan(task string) chan string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.commands[task] == nil {
		w.commands[task] = make(chan string, 1)
	}
	return w.commands[task]
}

func (w *worker) lock(task, name, wait string, o client.LockOptions) {
	var l *client.Lock
	var err error
	switch wait {
	case "-":
		l, err = w.c.Lock(context.Background(), name, o)
	case "0":
		l, err = w.c.TryLock(context.Background(), name, o)
	default:
		ctx, cancel := context.WithTimeout(context.Background(), parseSeconds(wait))
		l, err = w.c.Lock(ctx, name, o)
		cancel()
	}
	if err == nil {
		err = w.runTask(task, l)
		if lost := release(l, o.Round, err); lost != nil {
			err = lost
		}
	}
	fmt.Println(task, outcome(err))
}

// release releases the lock and, if it belongs to a round, reports an exit code.
func release(l *client.Lock, round string, failed error) error {
	ctx := context.Background()
	switch {
	case round == "":
		return l.Release(ctx)
	case failed != nil:
		return l.ReleaseWithExitCode(ctx, 1)
	}
	return l.ReleaseWithExitCode(ctx, 0)
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "done"
	case errors.Is(err, errTaskFailed):
		return "failed"
	case errors.Is(err, client.ErrHeld), errors.Is(err, client.ErrRoundDone):
		return "held"
	case errors.Is(err, client.ErrLost):
		return "lost"
	case errors.Is(err, client.ErrUnavailable):
		return "unavailable"
	}
	return "refused"
}

func (w *worker) lead(task, name string, ttl time.Duration) {
	for {
		l, err := w.c.Campaign(context.Background(), name, "", client.LeaseOptions{TTL: ttl})
		if err != nil {
			panic(err)
		}
		err = w.runTask(task, l)
		if l.Release(context.Background()) == nil && err == nil {
			return
		}
	}
}

// grant is a lock or a leadership.
type grant interface {
	Context() context.Context
	Token() uint64
	Load(ctx context.Context) ([]byte, error)
	Save(ctx context.Context, data []byte) error
}

// runTask executes commands for a task while it holds l. It returns nil, errTaskFailed, or the reason why the lock
// was lost.
func (w *worker) runTask(task string, l grant) error {
	ctx := l.Context()
	fmt.Println(task, "in", l.Token())
	defer fmt.Println(task, "out")
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case order := <-w.commandChan(task):
			order, data, _ := strings.Cut(order, " ")
			switch order {
			case "save":
				bytes, err := hex.DecodeString(data)
				if err != nil { // "-" stands for no value
					bytes = nil
				}
				if err := l.Save(ctx, bytes); err != nil {
					fmt.Println(task, "save-failed", err)
					return err
				}
				fmt.Println(task, "saved")
				continue
			case "load":
				data, err := l.Load(ctx)
				if err != nil {
					return err
				}
				text := hex.EncodeToString(data)
				if data == nil {
					text = "-"
				}
				fmt.Println(task, "loaded", text)
				continue
			case "end":
				return nil
			case "fail":
				return errTaskFailed
			}
			child := exec.Command("sleep", "600")
			if err := child.Start(); err != nil {
				return err
			}
			fmt.Println(task, "child", child.Process.Pid)
		}
	}
}
