#!/usr/bin/env bash
# Topic: Go runtime and libraries
# rs/xid 1.6.0: containers on one host create the same ids.
#
# Expected by most people: xid.New returns an id that no other process creates. The README
# guarantees that for up to 16,777,216 ids per second and process.
#
# Observed: each of 100 workers creates 20,000 ids in the same second. As plain processes, they
# create no id twice. As containers, they create thousands of ids twice, so jobs overwrite others.
#
# Source: an id consists of the time in seconds, the machine, the process, and a counter with a
# random start. The process is 1 in most containers, so id.go adds /proc/self/cpuset to tell them
# apart (pull request 19). With cgroup v2, that file contains "/" in each container. The machine is
# the image's /etc/machine-id, or else the host's product_uuid. Give each container an
# /etc/machine-id of its own.
#
# The script runs as root, on a machine with an /etc/machine-id.
set -euo pipefail

version=v1.6.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/rs/xid"
)

// main waits until the time in the first argument, and creates the ids of 20,000 jobs.
func main() {
	start, err := strconv.ParseInt(os.Args[1], 10, 64)
	if err != nil {
		panic(err)
	}
	time.Sleep(time.Until(time.Unix(start, 0)))
	ids := make([]xid.ID, 20_000)
	for i := range ids {
		ids[i] = xid.New()
	}
	output := bufio.NewWriter(os.Stdout)
	for _, id := range ids {
		fmt.Fprintln(output, id)
	}
	if err := output.Flush(); err != nil {
		panic(err)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/rs/xid@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o worker .

# process runs a worker as a plain process.
process() { ./worker "$2"; }

# container runs a worker in namespaces like those of a container, with the host name worker-$1.
container() {
  unshare --pid --fork --mount-proc --uts --cgroup sh -c "hostname worker-$1; exec ./worker $2"
}

# duplicates runs 100 workers with the function $1, and prints how many ids were created twice.
duplicates() {
  local start=$(($(date +%s) + 5))
  for i in {1..100}; do "$1" "$i" "$start" >"$1-$i" & done
  wait
  cat "$1"-* | LC_ALL=C sort | uniq -d | wc -l
}

echo "xid $version"
processes=$(duplicates process)
containers=$(duplicates container)
echo "ids that 100 processes created twice: $processes"
echo "ids that 100 containers created twice: $containers"
if ((processes > 0 || containers == 0)); then
  echo "this has changed" >&2
  exit 1
fi
