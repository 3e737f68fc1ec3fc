#!/usr/bin/env bash
# Topic: Go runtime and libraries
# Go 1.26: the dial of an http.Transport goes on after its request has ended, even if no later
# request can use the connection.
#
# Expected by most people: DialContext gets the context of the request, so a request with a timeout
# leaves nothing behind. A client that tries several addresses with short timeouts has one dial open
# at a time.
#
# Observed: the context of the dial has neither the deadline nor the cancellation of the request. If
# an address swallows packets, the dial goes on until the kernel gives up, after minutes. That is so
# with DisableKeepAlives, too, although the connection cannot be reused.
#
# Source: Transport.getConn in net/http/transport.go separates the dial from the request, so that
# later requests can use the connection. Set a timeout inside DialContext.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

func main() {
	state := make(chan string, 1)
	t := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		_, bounded := ctx.Deadline()
		select { // an address from which no answer comes
		case <-ctx.Done():
			state <- fmt.Sprintf("deadline %v, cancelled", bounded)
		case <-time.After(time.Second):
			state <- fmt.Sprintf("deadline %v, still dialling", bounded)
		}
		return nil, errors.New("no answer")
	}}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://peer.example", nil)
	if err != nil {
		panic(err)
	}
	began := time.Now()
	_, err = t.RoundTrip(r)
	fmt.Println("request ended in time:", errors.Is(err, context.DeadlineExceeded) && time.Since(began) < 500*time.Millisecond)
	fmt.Println("dial, a second later:", <-state)
}
GO
go mod init finding >/dev/null 2>&1
go version
output=$(go run .)
echo "$output"
expected='request ended in time: true
dial, a second later: deadline false, still dialling'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
