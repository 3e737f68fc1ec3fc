package client

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// helperPrograms maps environment variables to programs that the test binary runs in place of the
// tests. The end-to-end tests use them as lock holders that they can pause and kill.
var helperPrograms = map[string]func(){}

// TestMain starts one real sidecar for the examples, and makes it the default server.
func TestMain(m *testing.M) {
	for variable, main := range helperPrograms {
		if os.Getenv(variable) != "" {
			main()
			return
		}
	}
	testenv.SetParallel(6)
	os.Exit(chaos.Around(func() int {
		s := &suite{}
		defer s.end()
		defaultBase = "http://" + chaos.Start(s, 1).Nodes[0].API
		return m.Run()
	}))
}

// suite is what a group that is shared by all tests is started with.
type suite struct {
	testing.TB
	cleanups []func()
}

func (s *suite) Helper()          {}
func (s *suite) Failed() bool     { return false }
func (s *suite) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

func (s *suite) Fatal(args ...any) {
	fmt.Fprintln(os.Stderr, args...)
	s.end()
	os.Exit(1)
}
func (s *suite) Fatalf(format string, args ...any) { s.Fatal(fmt.Sprintf(format, args...)) }

func (s *suite) TempDir() string {
	dir, err := os.MkdirTemp("", "sidelock-client-")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (s *suite) end() {
	for len(s.cleanups) > 0 {
		last := len(s.cleanups) - 1
		f := s.cleanups[last]
		s.cleanups = s.cleanups[:last]
		f()
	}
}

func mustHold(t *testing.T, c *Client, name string, o LockOptions) *Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	h, err := c.Lock(ctx, name, o)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func mustRelease(t *testing.T, h *Lock) {
	t.Helper()
	if err := h.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
