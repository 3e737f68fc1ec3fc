#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# tidwall/wal 1.2.0: after a full disk, the log returns an entry that it refused, or cannot be read.
#
# Expected by most people: if Write returns an error, the log is as it was. Once the disk has room
# again, the same index can be written, as LastIndex confirms.
#
# Observed: the next Write of that index succeeds, and Read returns the entry that was refused. Only
# after a restart it returns the accepted one. It is worse if half of the refused entry still went
# onto the disk. Later writes succeed as well, but after a restart Open calls the log corrupt, with
# all entries that it had accepted.
#
# Source: writeBatch in wal.go adds the entry to the segment in memory first. If the write to the
# file fails, it neither removes the entry there nor cuts the file. After an error of Write, close
# the log, and truncate its last file to the length before the write.
set -euo pipefail

version=v1.2.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tidwall/wal"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// limit sets the largest size that a file can have. It stands for the end of the disk.
func limit(size uint64) {
	var l syscall.Rlimit
	check(syscall.Getrlimit(syscall.RLIMIT_FSIZE, &l))
	l.Cur = min(size, l.Max)
	check(syscall.Setrlimit(syscall.RLIMIT_FSIZE, &l))
}

func entry(word string) []byte { return []byte(strings.Repeat(word+" ", 10)) }

func read(log *wal.Log, index uint64) string {
	data, err := log.Read(index)
	if err != nil {
		return err.Error()
	}
	return strings.Fields(string(data))[0]
}

// run fills the disk with so many bytes left, and writes again when there is room.
func run(name string, left uint64) {
	log, err := wal.Open(name, nil)
	check(err)
	check(log.Write(1, entry("first")))
	files, err := filepath.Glob(name + "/*")
	check(err)
	info, err := os.Stat(files[0])
	check(err)

	limit(uint64(info.Size()) + left)
	err = log.Write(2, entry("refused"))
	limit(1 << 62)
	last, lastErr := log.LastIndex()
	check(lastErr)
	fmt.Printf("%d bytes left: Write fails: %v, last index %d\n", left, err != nil, last)
	fmt.Println("  second Write:", log.Write(2, entry("accepted")))
	fmt.Println("  entry 2:", read(log, 2))
	check(log.Close())
	log, err = wal.Open(name, nil)
	if err != nil {
		fmt.Println("  after a restart:", err)
		return
	}
	fmt.Println("  entry 2 after a restart:", read(log, 2))
	check(log.Close())
}

func main() {
	signal.Ignore(syscall.SIGXFSZ)
	run("a", 0)
	run("b", 20)
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/tidwall/wal@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "tidwall/wal $version"
output=$(go run .)
echo "$output"
expected='0 bytes left: Write fails: true, last index 1
  second Write: <nil>
  entry 2: refused
  entry 2 after a restart: accepted
20 bytes left: Write fails: true, last index 1
  second Write: <nil>
  entry 2: refused
  after a restart: log corrupt'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
