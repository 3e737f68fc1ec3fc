#!/usr/bin/env bash
# Topic: Membership and sharding
# serialx/hashring of 2020-07-27: one of five equal members gets most of the work.
#
# Expected by most people: consistent hashing gives each member about the same number of keys. If a
# member leaves, the others share its keys.
#
# Observed: worker-0 to worker-4 share 100,000 jobs by name. worker-3 gets 63% of them, and worker-1
# 4%. If worker-3 leaves, all its jobs go to worker-4, which then has 73%.
#
# Source: generateCircle in hashring.go gives a member as many points on the ring as its weight, and
# the default weight is 1. So chance decides how long the five sections of the ring are. The README
# promises the algorithm of libketama, which uses 160 points for each member. Use NewWithWeights,
# with a weight of 100 for each member.
set -euo pipefail

version=v0.0.0-20200727003509-22c0c7ab6b1b
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"

	"github.com/serialx/hashring"
)

var members = []string{"worker-0", "worker-1", "worker-2", "worker-3", "worker-4"}

// printShares prints which percentage of the jobs each member gets.
func printShares(ring *hashring.HashRing) {
	const jobs = 100_000
	counts := map[string]int{}
	for i := range jobs {
		member, _ := ring.GetNode(fmt.Sprint("job-", i))
		counts[member]++
	}
	for _, member := range members {
		fmt.Printf(" %3.0f%%", float64(counts[member])*100/jobs)
	}
	fmt.Println()
}

func main() {
	weights := map[string]int{}
	for _, member := range members {
		weights[member] = 100
	}
	for _, ring := range []*hashring.HashRing{
		hashring.New(members),
		hashring.NewWithWeights(weights),
	} {
		fmt.Print("five members:    ")
		printShares(ring)
		fmt.Print("without worker-3:")
		printShares(ring.RemoveNode("worker-3"))
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/serialx/hashring@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashring $version"
output=$(go run .)
echo "$output"
expected='five members:      15%   4%   7%  63%  11%
without worker-3:  15%   4%   7%   0%  73%
five members:      22%  22%  20%  17%  19%
without worker-3:  27%  27%  22%   0%  24%'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
