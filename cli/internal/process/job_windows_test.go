package process

import (
	"io"
	"os"
	"testing"
)

//go:noinline
func callAtDepth(depth int, f func() bool) bool {
	if depth == 0 {
		return f()
	}
	return callAtDepth(depth-1, f)
}

// Each call is at another depth of a new stack, so that the stack moves during some of them.
func TestAllExited_StackMovesDuringCall_ReportsRunningCommand(t *testing.T) {
	const asCommandVar = "PROCESS_TEST_AS_COMMAND"
	if os.Getenv(asCommandVar) != "" {
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	input, keepRunning, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer keepRunning.Close()
	ch, err := new(Lifecycle).Start(Command{self, []string{self, "-test.run=" + t.Name()}}, append(os.Environ(), asCommandVar+"=1"),
		Stdio{In: input}, Cleanup{})
	if err != nil {
		t.Fatal(err)
	}
	defer ch.Kill()
	wrong := 0
	for depth := range 1000 {
		exited := make(chan bool)
		go func() { exited <- callAtDepth(depth, ch.AllExited) }()
		if <-exited {
			wrong++
		}
	}
	if wrong > 0 {
		t.Errorf("%d calls reported that the command had exited", wrong)
	}
}
