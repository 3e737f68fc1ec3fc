#!/usr/bin/env bash
# Topic: Proxies and load balancers
# HAProxy 2.6: for seconds after each reload, requests for the leader also go to the followers.
#
# Expected by most people: with a health check that only the leader passes, HAProxy sends requests
# to the leader alone. This is the usual way to reach the leader of Patroni. A reload, for example
# for a new certificate, disturbs nobody.
#
# Observed: it is so until the reload. After it, each follower gets as many requests as the leader.
# With a check every 3 s, one follower is taken out after a second, and the other after two. With a
# check every 30 s that takes 10 and 20 s. The only warnings say that the followers are down.
#
# Source: a server counts as healthy until its first check, and HAProxy spreads the first checks of
# the servers over one interval (issues 918 and 2085). Keep the states in a file, with
# load-server-state-from-file, and let followers refuse what only the leader may do.
#
# The script needs Debian's package haproxy.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"syscall"
	"time"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// newServer starts a server that answers with its role. Only the leader passes the health check.
func newServer(role string) *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/health" && role != "leader" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, role)
	}))
}

const config = `
defaults
  mode http
  timeout connect 1s
  timeout client 1s
  timeout server 1s
listen leader
  bind %s
  option httpchk GET /health
  default-server check inter 3s fall 3 rise 2
  server one %s
  server two %s
  server three %s
`

// send sends requests for so long, and returns how many a follower answers.
func send(address string, duration time.Duration) (followers int) {
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		response, err := http.Get("http://" + address)
		if err != nil {
			continue // HAProxy starts
		}
		role, err := io.ReadAll(response.Body)
		check(err)
		response.Body.Close()
		if string(role) == "follower" {
			followers++
		}
	}
	return followers
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	address := listener.Addr().String()
	check(listener.Close())
	servers := []any{address}
	for _, role := range []string{"leader", "follower", "follower"} {
		servers = append(servers, newServer(role).Listener.Addr())
	}
	check(os.WriteFile("haproxy.cfg", fmt.Appendf(nil, config, servers...), 0o600))

	haproxy := exec.Command("haproxy", "-W", "-f", "haproxy.cfg")
	check(haproxy.Start())
	defer haproxy.Wait()
	defer haproxy.Process.Signal(syscall.SIGTERM)
	time.Sleep(10 * time.Second)
	fmt.Println("before the reload, followers get requests:", send(address, 5*time.Second) > 0)
	check(haproxy.Process.Signal(syscall.SIGUSR2)) // as systemctl reload does
	fmt.Println("after the reload, followers get requests:", send(address, 5*time.Second) > 0)
	fmt.Println("5 s later, followers get requests:", send(address, 5*time.Second) > 0)
}
GO
go mod init finding >/dev/null 2>&1
haproxy -v | sed -n 1p
output=$(go run .)
echo "$output"
expected='before the reload, followers get requests: false
after the reload, followers get requests: true
5 s later, followers get requests: false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
