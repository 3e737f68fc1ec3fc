#!/usr/bin/env bash
# Topic: Kubernetes tooling
# k8s.io/apimachinery 0.37.4: a limit for the delay between retries ends the retries.
#
# Expected by most people: a wait.Backoff with Duration 1 s, Factor 2, Cap 30 s and Steps 20 makes
# 20 attempts. The delays between them are 1, 2, 4, 8 and 16 s, and then always 30 s. So a program
# gives up after more than seven minutes.
#
# Observed: ExponentialBackoff makes five attempts, the last one after 15 s. It makes as many with
# 1000 steps. retry.OnError of client-go uses it, too. So a program that waits for a new leader
# gives up after half a minute.
#
# Source: delay in pkg/util/wait/backoff.go sets the remaining steps to 0 as soon as a delay reaches
# Cap, and ExponentialBackoff ends at 0 (issue 131122 of Kubernetes). Loops without a number of
# steps continue with the delay Cap: use Backoff.DelayFunc().Until and a context with a timeout.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >retry_test.go <<'GO'
package finding

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// retry prints how often a loop calls a function that always fails, and how long that takes.
func retry(t *testing.T, name string, loop func(try func() (bool, error))) {
	synctest.Test(t, func(t *testing.T) {
		start, attempts := time.Now(), 0
		loop(func() (bool, error) {
			attempts++
			return false, nil
		})
		fmt.Printf("%s: %d attempts in %v\n", name, attempts, time.Since(start))
	})
}

func TestRetry(t *testing.T) {
	capped := wait.Backoff{Duration: time.Second, Factor: 2, Cap: 30 * time.Second, Steps: 20}
	retry(t, "20 steps, ExponentialBackoff", func(try func() (bool, error)) {
		wait.ExponentialBackoff(capped, try)
	})
	retry(t, "20 steps, Until with a timeout", func(try func() (bool, error)) {
		ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
		defer cancel()
		capped.DelayFunc().Until(ctx, true, false, func(context.Context) (bool, error) {
			return try()
		})
	})
	capped.Steps = 1000
	retry(t, "1000 steps, ExponentialBackoff", func(try func() (bool, error)) {
		wait.ExponentialBackoff(capped, try)
	})
}
GO
go mod init finding >/dev/null 2>&1
go get k8s.io/apimachinery@v0.37.4 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m k8s.io/apimachinery
output=$(go test -vet=off -count=1 -v . | grep attempts) || { go test -vet=off .; exit 1; }
echo "$output"
expected='20 steps, ExponentialBackoff: 5 attempts in 31s
20 steps, Until with a timeout: 20 attempts in 8m0s
1000 steps, ExponentialBackoff: 5 attempts in 31s'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
