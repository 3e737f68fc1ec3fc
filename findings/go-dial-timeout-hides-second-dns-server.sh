#!/usr/bin/env bash
# Topic: Go runtime and libraries
# Go 1.26 on Linux: a dial with a timeout of 3 s fails each time if the first of two DNS servers is
# down.
#
# Expected by most people: if the first server in /etc/resolv.conf is down, the second one answers.
# So the first dial by name may fail, and later ones connect.
#
# Observed: all dials fail. The second server knows the name, and is not asked. With "options
# rotate" it is asked, and the dials still fail. With a timeout of 8 s, they connect.
#
# Source: the resolver waits 5 s for the first server, and starts with it again in the next lookup
# (tryOneName in net/dnsclient_unix.go, issue 57694). The timeout of a dial ends its lookup, too.
# With rotate, the questions for IPv4 and IPv6 addresses go to different servers, and the resolver
# waits for both. Set "options timeout:1" in /etc/resolv.conf, or use a longer timeout.
#
# The script needs Debian's package iproute2, and runs as root.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// serve answers DNS questions: each name has the IPv4 address 127.0.0.1, and no other records.
func serve(c net.PacketConn, questions *atomic.Int64) {
	buffer := make([]byte, 1500)
	for {
		n, client, err := c.ReadFrom(buffer)
		check(err)
		var m dnsmessage.Message
		check(m.Unpack(buffer[:n]))
		questions.Add(1)
		m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
		if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
			}}
		}
		answer, err := m.Pack()
		check(err)
		_, err = c.WriteTo(answer, client)
		check(err)
	}
}

// main dials a name three times with the timeout in the first argument.
func main() {
	timeout, err := time.ParseDuration(os.Args[1])
	check(err)
	silent, err := net.ListenPacket("udp", "127.0.0.2:53")
	check(err)
	defer silent.Close()
	second, err := net.ListenPacket("udp", "127.0.0.3:53")
	check(err)
	var questions atomic.Int64
	go serve(second, &questions)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	check(err)

	connected := 0
	for range 3 {
		c, err := net.DialTimeout("tcp", "db.example:"+port, timeout)
		if err == nil {
			c.Close()
			connected++
		}
	}
	fmt.Printf("%d of 3 dials connect, second server asked: %v\n", connected, questions.Load() > 0)
}
GO
go mod init finding >/dev/null 2>&1
go get golang.org/x/net@v0.65.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
CGO_ENABLED=0 go build -o dial .
go version

# run dials with the timeout $1 and the line $2 in resolv.conf, in a network of its own.
run() {
  printf 'nameserver 127.0.0.2\nnameserver 127.0.0.3\n%s\n' "$2" >resolv.conf
  echo -n "timeout $1, ${2:-default options}: "
  unshare --mount --net sh -c \
    "mount --bind resolv.conf /etc/resolv.conf && ip link set lo up && exec ./dial $1"
}
output=$(run 3s "" && run 3s "options rotate" && run 8s "" && run 3s "options timeout:1")
echo "$output"
expected='timeout 3s, default options: 0 of 3 dials connect, second server asked: false
timeout 3s, options rotate: 0 of 3 dials connect, second server asked: true
timeout 8s, default options: 3 of 3 dials connect, second server asked: true
timeout 3s, options timeout:1: 3 of 3 dials connect, second server asked: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
