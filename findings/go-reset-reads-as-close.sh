#!/usr/bin/env bash
# Topic: Go runtime and libraries
# Go 1.26 on Linux: a read reports a reset connection as closed, if a write has met the reset first.
#
# Expected by most people: a read returns ECONNRESET after a reset, and io.EOF after the other side
# has closed the connection. Services rely on that if a close means "done" and a reset means
# "unknown". Examples are a session, a lock held over a connection, and an upload.
#
# Observed: the kernel reports the reset only to the first call. If that is a write, for example of
# a heartbeat, each later read returns io.EOF.
#
# Source: tcp_reset in the kernel sets an error of the socket, and the first call takes it away
# (sock_error). poll(2) still tells the two apart. A close by the other side sets POLLRDHUP alone,
# and a reset sets POLLHUP as well.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

// read resets a connection and reads from its other side, after writes there or without.
func read(writes bool) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		panic(err)
	}
	server, err := l.Accept()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client.(*net.TCPConn).SetLinger(0) // its close is a reset
	client.Close()
	for err = nil; writes && err == nil; {
		_, err = server.Write([]byte("alive"))
	}
	_, err = server.Read(make([]byte, 1))
	return err
}

func main() {
	fmt.Println("read alone sees a reset:", errors.Is(read(false), syscall.ECONNRESET))
	fmt.Println("read after a write sees an orderly close:", errors.Is(read(true), io.EOF))
}
GO
go mod init finding >/dev/null 2>&1
go version
output=$(go run .)
echo "$output"
expected='read alone sees a reset: true
read after a write sees an orderly close: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
