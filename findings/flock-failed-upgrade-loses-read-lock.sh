#!/usr/bin/env bash
# Topic: Locks and leases
# gofrs/flock 0.13.2 on Linux: a failed TryLock loses the read lock, and TryRLock still reports it.
#
# Expected by most people: TryLock either takes the write lock or changes nothing. A reader that
# tries to become the writer, and gets false, is still a reader, and keeps writers out.
#
# Observed: the reader has no lock any more. As soon as the other readers are done, somebody else
# gets the write lock. RLocked still returns true, and so does a new TryRLock, beside the writer.
#
# Source: flock(2) converts a lock by removing the old one first, and does not restore it if the new
# one conflicts. try in flock_unix.go changes its record of held locks only on success. To upgrade,
# call Unlock and TryLock, and read the data again.
set -euo pipefail

version=v0.13.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"

	"github.com/gofrs/flock"
)

func must(ok bool, err error) bool {
	if err != nil {
		panic(err)
	}
	return ok
}

func main() {
	// Each has its own open file, so they exclude each other as three processes do.
	reader, other, writer := flock.New("lock"), flock.New("lock"), flock.New("lock")
	fmt.Println("two readers:", must(reader.TryRLock()), must(other.TryRLock()))
	fmt.Println("a writer gets the lock:", must(writer.TryLock()))
	fmt.Println("the first reader becomes the writer:", must(reader.TryLock()))
	if err := other.Unlock(); err != nil {
		panic(err)
	}
	fmt.Println("the first reader still has its lock:", reader.RLocked())
	fmt.Println("a writer gets the lock:", must(writer.TryLock()))
	fmt.Println("the first reader gets its lock again:", must(reader.TryRLock()))
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/gofrs/flock@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "gofrs/flock $version"
output=$(go run .)
echo "$output"
expected='two readers: true true
a writer gets the lock: false
the first reader becomes the writer: false
the first reader still has its lock: true
a writer gets the lock: true
the first reader gets its lock again: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
