#!/usr/bin/env bash
# Topic: Go runtime and libraries
# sasha-s/go-deadlock 0.3.9: a failed TryLock makes the detector blind for deadlocks of that lock.
#
# Expected by most people: TryLock on a taken lock changes nothing. If the holder never releases the
# lock, the detector reports each Lock that waits for longer than DeadlockTimeout, as documented.
#
# Observed: once any other goroutine has tried the lock in vain, the detector takes it for free. It
# reports neither a Lock that waits forever, nor two locks that are taken in opposite order. So a
# program that polls a lock with TryLock passes its tests, and hangs later.
#
# Source: trylock calls postUnlock if TryLock fails. postUnlock in deadlock.go finds no entry of the
# calling goroutine, and removes that of the holder instead. So do not call TryLock in tests that
# look for deadlocks.
set -euo pipefail

version=v0.3.9
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"time"

	"github.com/sasha-s/go-deadlock"
)

// tryInVain calls TryLock in a goroutine of its own.
func tryInVain(mu *deadlock.Mutex) {
	taken := make(chan bool)
	go func() { taken <- mu.TryLock() }()
	if <-taken {
		panic("the lock was free")
	}
}

// waitForever makes a goroutine wait for a lock that is never released.
func waitForever(try bool) {
	var mu deadlock.Mutex
	mu.Lock()
	if try {
		tryInVain(&mu)
	}
	go mu.Lock()
	time.Sleep(20 * deadlock.Opts.DeadlockTimeout)
}

// oppositeOrder takes two locks in one order, and then in the other.
func oppositeOrder(try bool) {
	var a, b deadlock.Mutex
	a.Lock()
	if try {
		tryInVain(&a)
	}
	b.Lock()
	b.Unlock()
	a.Unlock()

	b.Lock()
	a.Lock()
	a.Unlock()
	b.Unlock()
}

func main() {
	reports := make(chan struct{}, 10)
	deadlock.Opts.DeadlockTimeout = 100 * time.Millisecond
	deadlock.Opts.LogBuf = io.Discard
	deadlock.Opts.OnPotentialDeadlock = func() { reports <- struct{}{} }
	for _, test := range []struct {
		name string
		run  func(try bool)
	}{{"endless Lock", waitForever}, {"opposite order", oppositeOrder}} {
		for _, try := range []bool{false, true} {
			test.run(try)
			fmt.Printf("%s, failed TryLock before: %v, reports: %d\n", test.name, try, len(reports))
			for len(reports) > 0 {
				<-reports
			}
		}
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/sasha-s/go-deadlock@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "go-deadlock $version"
output=$(go run .)
echo "$output"
expected='endless Lock, failed TryLock before: false, reports: 1
endless Lock, failed TryLock before: true, reports: 0
opposite order, failed TryLock before: false, reports: 1
opposite order, failed TryLock before: true, reports: 0'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
