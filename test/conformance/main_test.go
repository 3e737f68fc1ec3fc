//go:build e2e

package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestMain(m *testing.M) {
	if os.Getenv(goProgram) != "" {
		runGoProgram()
		return
	}
	testenv.SetParallel(3)
	os.Exit(chaos.Around(func() int {
		defer func() { _ = os.RemoveAll(classes) }()
		if err := compile(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}))
}

// classes is the directory of the compiled program in Java.
var classes string

func compile() (err error) {
	if classes, err = os.MkdirTemp("", "conformance-"); err != nil {
		return err
	}
	if _, err := exec.LookPath("javac"); err != nil {
		return nil // the tests say that it is missing
	}
	out, err := exec.Command("javac", "-d", classes, "-sourcepath", "../../sdk/java", "Program.java").CombinedOutput()
	if err != nil {
		return fmt.Errorf("javac: %w\n%s", err, out)
	}
	return nil
}
