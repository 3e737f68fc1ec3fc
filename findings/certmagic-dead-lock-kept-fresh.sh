#!/usr/bin/env bash
# Topic: Locks and leases
# certmagic 0.25.6: the lock of a dead process never expires if a living one held it just before.
#
# Expected by most people: FileStorage refreshes a lock file every 5 s while the lock is held. If
# the holder dies, the file becomes stale, and the next process takes the lock after 10 s.
#
# Observed: that is so for a lock that nobody else has used. If a process that still runs had taken
# and released the same lock less than 5 s before, it refreshes the file of the dead holder. Nobody
# gets the lock until that process ends. Caddy servers with a shared storage take these locks in
# turns.
#
# Source: keepLockfileFresh in filestorage.go ends when it finds no file. Unlock does not stop it.
# It looks every 5 s, and takes the file of the next holder for its own.
set -euo pipefail

version=v0.25.6
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/caddyserver/certmagic"
)

var (
	ctx     = context.Background()
	storage = &certmagic.FileStorage{Path: "storage"}
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// startHolder starts a process. The returned function makes it lock name and end without unlocking.
func startHolder(name string) func() {
	holder := exec.Command(os.Args[0], name)
	in, err := holder.StdinPipe()
	check(err)
	out, err := holder.StdoutPipe()
	check(err)
	check(holder.Start())
	_, err = out.Read(make([]byte, 1)) // it is ready
	check(err)
	return func() {
		check(in.Close())
		check(holder.Wait())
	}
}

func wait(name string) string {
	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if storage.Lock(limited, name) != nil {
		return "still locked after 30 s"
	}
	return "free"
}

func main() {
	if len(os.Args) > 1 {
		fmt.Println("ready")
		io.ReadAll(os.Stdin)
		check(storage.Lock(ctx, os.Args[1]))
		return
	}
	lockNew, lockUsed := startHolder("new"), startHolder("used")
	lockNew()
	check(storage.Lock(ctx, "used"))
	check(storage.Unlock(ctx, "used"))
	lockUsed()
	fmt.Println("holder died, lock not used before:", wait("new"))
	fmt.Println("holder died, lock used before by a living process:", wait("used"))
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/caddyserver/certmagic@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o finding .
echo "certmagic $version"
output=$(./finding 2>log) || { cat log; exit 1; }
echo "$output"
expected='holder died, lock not used before: free
holder died, lock used before by a living process: still locked after 30 s'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
