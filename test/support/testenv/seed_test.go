package testenv

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// useSeed replaces the seed of the process until the test ends.
func useSeed(t *testing.T, seed uint64) {
	before := processSeed
	t.Cleanup(func() { processSeed = before })
	processSeed = func() (uint64, error) { return seed, nil }
}

// loggingT records what a test logs.
type loggingT struct {
	testing.TB
	log string
}

func (l *loggingT) Logf(format string, args ...any) { l.log += fmt.Sprintf(format, args...) }

func TestChooseSeed(t *testing.T) {
	for _, tt := range []struct {
		override string
		fresh    bool
		want     uint64
	}{
		{"", false, defaultSeed},
		{"0", false, 0},
		{"18446744073709551615", true, 1<<64 - 1},
	} {
		if got, err := chooseSeed(tt.override, tt.fresh); got != tt.want || err != nil {
			t.Errorf("chooseSeed(%q, %v) = %d, %v; want %d", tt.override, tt.fresh, got, err, tt.want)
		}
	}
	first, _ := chooseSeed("", true)
	if second, _ := chooseSeed("", true); first == second {
		t.Errorf("two fresh seeds are both %d", first)
	}
	if _, err := chooseSeed("soon", false); err == nil {
		t.Error("a seed that is not a number was accepted")
	}
}

func TestSeed_LogsHowToRepeat(t *testing.T) {
	useSeed(t, 42)
	l := &loggingT{TB: t}
	if got := Seed(l); got != 42 || !strings.Contains(l.log, "TEST_SEED=42") {
		t.Errorf("got seed %d and log %q, want 42 in both", got, l.log)
	}
}

func TestSeeds_NeighboringSeeds_ShareNoCase(t *testing.T) {
	seen := map[uint64]bool{}
	for base := range uint64(100) {
		useSeed(t, base)
		for _, seed := range Seeds(&loggingT{TB: t}, 100) {
			seen[seed] = true
		}
	}
	if len(seen) != 100*100 {
		t.Errorf("100 runs of 100 cases have %d different seeds", len(seen))
	}
}

func TestSeeds_SeedOfCase_RunsThatCaseFirst(t *testing.T) {
	useSeed(t, 1)
	all := Seeds(t, 5)
	useSeed(t, all[3])
	if got := Seeds(t, 2); !slices.Equal(got, all[3:]) {
		t.Errorf("got %v, want %v", got, all[3:])
	}
}

func TestRand_DependsOnSeedAndTestName(t *testing.T) {
	useSeed(t, 1)
	first := Rand(t).Uint64()
	if again := Rand(t).Uint64(); again != first {
		t.Errorf("the same test drew %d and then %d", first, again)
	}
	t.Run("subtest", func(t *testing.T) {
		if Rand(t).Uint64() == first {
			t.Error("a subtest drew the same number as its parent")
		}
	})
	useSeed(t, 2)
	if Rand(t).Uint64() == first {
		t.Error("another seed drew the same number")
	}
}

// These flags stand in for rapid's. Importing it here would add it to the go.sum of every module that uses testenv.
var (
	rapidChecks     = flag.Int("rapid.checks", 100, "")
	rapidSeed       = flag.Uint64("rapid.seed", 0, "")
	rapidNoFailFile = flag.Bool("rapid.nofailfile", false, "")
)

func TestConfigureRapid_SetsFlagsOnEveryCall(t *testing.T) {
	configure := func(seed uint64, checks int) uint64 {
		useSeed(t, seed)
		ConfigureRapid(t, checks)
		if *rapidChecks != checks || !*rapidNoFailFile {
			t.Errorf("checks = %d and nofailfile = %v, want %d and true", *rapidChecks, *rapidNoFailFile, checks)
		}
		return *rapidSeed
	}
	if first, other, again := configure(1, 20), configure(2, 30), configure(1, 40); first == other || first != again {
		t.Errorf("the seeds 1, 2 and 1 gave rapid the seeds %d, %d and %d", first, other, again)
	}
}
