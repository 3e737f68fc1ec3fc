package testenv

import (
	"flag"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

const (
	seedVar     = "TEST_SEED"
	defaultSeed = 1
	seedHint    = "to repeat the random choices, run with the same tags and flags and " + seedVar + "=%d"
)

// processSeed is the seed of all tests in this process.
var processSeed = sync.OnceValues(func() (uint64, error) {
	seed, err := chooseSeed(os.Getenv(seedVar), freshSeed)
	if err == nil && seed != defaultSeed {
		// A timeout, or a panic in another goroutine, discards what a test has logged.
		fmt.Fprintf(os.Stderr, seedHint+"\n", seed)
	}
	return seed, err
})

func chooseSeed(override string, fresh bool) (uint64, error) {
	switch {
	case override != "":
		return strconv.ParseUint(override, 10, 64)
	case fresh:
		return rand.Uint64(), nil
	}
	return defaultSeed, nil
}

// Seed returns the seed of this test run, and logs how to repeat it. The seed is fixed in the default suite, and fresh
// with the build tag e2e or long. The environment variable TEST_SEED overrides both.
//
// A test must pass with every seed. The seed does not control goroutine scheduling or sidelock's own randomness, such
// as Raft's election timeouts, so a failure that depends on those may take several runs to repeat.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := processSeed()
	if err != nil {
		t.Fatalf("invalid %s: %v", seedVar, err)
	}
	t.Logf(seedHint, seed)
	return seed
}

// Rand returns a generator that depends only on [Seed] and the name of the test, so that subtests get different
// numbers. It is not safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	name := fnv.New64a()
	name.Write([]byte(t.Name()))
	return rand.New(rand.NewPCG(Seed(t), name.Sum64()))
}

// Seeds returns a seed for each of n cases. The first is [Seed], and each of the others is the [NextSeed] of the one
// before it. Setting TEST_SEED to the seed of a failed case therefore runs that case first.
func Seeds(t testing.TB, n int) []uint64 {
	t.Helper()
	seeds := make([]uint64, 0, n)
	for seed := Seed(t); len(seeds) < n; seed = NextSeed(seed) {
		seeds = append(seeds, seed)
	}
	return seeds
}

// NextSeed returns the seed of the case that follows the one with the given seed. Unlike seed+1, it gives runs with
// neighboring seeds unrelated cases.
func NextSeed(seed uint64) uint64 { return rand.NewPCG(seed, 0x5eed).Uint64() }

// ConfigureRapid makes the next rapid.Check try the given number of cases, derived from [Seed]. It also keeps rapid
// from saving failures in testdata, which later runs would replay. Rapid's flags on the command line take precedence.
//
// The settings are global, so two properties of one package must not run in parallel.
func ConfigureRapid(t testing.TB, checks int) {
	t.Helper()
	values := map[string]string{
		"rapid.checks":     strconv.Itoa(checks),
		"rapid.seed":       strconv.FormatUint(Rand(t).Uint64()|1, 10), // 0 would select a random seed
		"rapid.nofailfile": "true",
	}
	flag.Visit(func(f *flag.Flag) { delete(values, f.Name) })
	for name, value := range values {
		// Unlike flag.Set, this does not make the flag look as if it had been on the command line.
		if err := flag.Lookup(name).Value.Set(value); err != nil {
			t.Fatal(err)
		}
	}
}
