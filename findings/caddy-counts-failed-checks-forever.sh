#!/usr/bin/env bash
# Topic: Proxies and load balancers
# Caddy 2.11.9: three failed health checks take a backend out, however long ago the first two were.
#
# Expected by most people: with health_fails 3, a backend may miss a check now and then. Only three
# failures in a row take it out. The documentation calls health_fails and health_passes the number
# of consecutive checks, as in other proxies.
#
# Observed: the third failure since the start of Caddy takes the backend out until the next check,
# by default for 30 s. If it is the only backend, such as the current leader, all requests fail
# during that time. In the same way, with health_passes 3 a backend that fails every second check
# comes back at its third success.
#
# Source: countHealthFail and countHealthPass in modules/caddyhttp/reverseproxy/hosts.go only add.
# The counters start again when the state changes, and not when a check has the other result (pull
# request 7625). Let the backend itself decide how often it may fail.
set -euo pipefail

version=v2.11.9
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/caddyserver/caddy/v2"
	_ "github.com/caddyserver/caddy/v2/modules/caddyhttp/reverseproxy"
)

const config = `{
	"admin": {"disabled": true, "config": {"persist": false}},
	"logging": {"logs": {"default": {"level": "PANIC"}}},
	"apps": {"http": {"servers": {"proxy": {
		"listen": ["unix/%s"],
		"routes": [{"handle": [{
			"handler": "reverse_proxy",
			"upstreams": [{"dial": %q}],
			"health_checks": {"active": {"uri": "/health", "interval": "300ms", %s}}
		}]}]
	}}}}
}`

// run starts Caddy with one backend. The results of its health checks are given, as + and -. run
// prints whether Caddy still sends requests to the backend after each check.
func run(option, checks string) {
	socket := fmt.Sprintf("%s/%s.sock", os.Getenv("XDG_DATA_HOME"), option[1:5])
	client := http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
	states := make(chan byte)
	check := -1
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			return
		}
		// Ask for the effect of the check before, and then answer this one.
		if check >= 0 && check < len(checks) {
			response, err := client.Get("http://proxy/")
			if err != nil {
				panic(err)
			}
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				states <- '+'
			} else {
				states <- '-'
			}
		}
		check++
		if check < len(checks) && checks[check] == '-' {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer backend.Close()
	address := backend.Listener.Addr().String()
	if err := caddy.Load(fmt.Appendf(nil, config, socket, address, option), true); err != nil {
		panic(err)
	}
	fmt.Printf("%s\n  checks   %s\n  backend  ", option, checks)
	for range checks {
		fmt.Printf("%c", <-states)
	}
	fmt.Println()
	if err := caddy.Stop(); err != nil {
		panic(err)
	}
}

func main() {
	run(`"fails": 3`, "++++-++++-++++-+++")
	run(`"passes": 3`, "++-+-+-+-+")
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/caddyserver/caddy/v2@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "Caddy $version"
go build -o finding .
output=$(XDG_DATA_HOME=$dir XDG_CONFIG_HOME=$dir ./finding 2>log) || { cat log; exit 1; }
echo "$output"
expected='"fails": 3
  checks   ++++-++++-++++-+++
  backend  ++++++++++++++-+++
"passes": 3
  checks   ++-+-+-+-+
  backend  ++-----+--'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
