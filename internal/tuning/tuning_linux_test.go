package tuning

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// hostCPUsEnv makes the test binary call Apply as if the runtime had found that many CPUs, and print the settings.
const hostCPUsEnv = "TUNING_TEST_HOST_CPUS"

func TestMain(m *testing.M) {
	cpus, err := strconv.Atoi(os.Getenv(hostCPUsEnv))
	if err != nil {
		os.Exit(m.Run())
	}
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(cpus)
	}
	Apply()
	noHugePages, _ := unix.PrctlRetInt(unix.PR_GET_THP_DISABLE, 0, 0, 0, 0)
	fmt.Printf("processors=%d GOMAXPROCS=%q noHugePages=%d", runtime.GOMAXPROCS(0), os.Getenv("GOMAXPROCS"), noHugePages)
}

// Only the variable limits a re-executed program from its first allocation. It also keeps the runtime from following
// a changed CPU limit, so a small host must not get it.
func TestApply_AnyHost_LimitsProcessorsAndDisablesHugePages(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ cpus, variable, want string }{
		{"2", "", `processors=2 GOMAXPROCS="" noHugePages=1`},
		{"4", "", `processors=4 GOMAXPROCS="" noHugePages=1`},
		{"64", "", `processors=4 GOMAXPROCS="4" noHugePages=1`},
		{"64", "16", `processors=16 GOMAXPROCS="16" noHugePages=1`},
	} {
		cmd := exec.CommandContext(t.Context(), self)
		cmd.Env = append(os.Environ(), hostCPUsEnv+"="+c.cpus, "GOMAXPROCS="+c.variable)
		if got, err := cmd.Output(); err != nil || string(got) != c.want {
			t.Errorf("%s CPUs and GOMAXPROCS=%q: got %s, %v; want %s", c.cpus, c.variable, got, err, c.want)
		}
	}
}
