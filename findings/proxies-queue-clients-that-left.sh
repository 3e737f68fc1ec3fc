#!/usr/bin/env bash
# Topic: Proxies and load balancers
# HAProxy 2.6 and Apache 2.4: a client that left the queue for a lock still gets the lock.
#
# Expected by most people: a server with a queue for a lock drops a request when its connection
# closes. So a client can ask for the lock with a timeout, and try again later. That works without a
# proxy, and behind nginx.
#
# Observed: HAProxy and Apache keep the connection to the server open until the server answers. A
# client that waits for a second, and tries three times, is in the queue three times. When the
# holder releases the lock, the first of these requests gets it. The server writes its answer
# without an error, and nobody has the lock. With leases, nobody works until three have expired.
#
# Source: HAProxy takes a closed connection for one that sends no more, and still wants the answer.
# "option abortonclose" changes that, and is the default from 3.3 on (issue 811). Apache reads from
# the server alone until the answer comes. Let clients confirm a lock before it counts as held.
#
# The script needs Debian's packages haproxy, apache2-bin and nginx-light.
set -euo pipefail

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
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
)

const haproxy = `
defaults
  mode http
  timeout connect 1m
  timeout client 1m
  timeout server 1m
listen lock
  bind %s
  server lock %s
`

const apache = `
ServerName localhost
PidFile apache.pid
ErrorLog /dev/null
User nobody
Group nogroup
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule proxy_module /usr/lib/apache2/modules/mod_proxy.so
LoadModule proxy_http_module /usr/lib/apache2/modules/mod_proxy_http.so
Listen %s
ProxyPass / http://%s/
`

const nginx = `
daemon off;
pid nginx.pid;
error_log /dev/null;
events {}
http {
  access_log off;
  server {
    listen %s;
    location / { proxy_pass http://%s; }
  }
}
`

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A server has one lock, and a queue of requests for it.
type server struct {
	lock            chan struct{} // full while the lock is held
	waiting, failed atomic.Int64
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	select {
	case s.lock <- struct{}{}:
		fmt.Fprintln(w, "you have the lock")
		if http.NewResponseController(w).Flush() != nil {
			s.failed.Add(1)
		}
	case <-r.Context().Done(): // The connection is closed.
	}
}

// ask waits for a second for the lock.
func ask(address string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+address, nil)
	check(err)
	if _, err := http.DefaultClient.Do(request); err == nil {
		panic("the lock is not free")
	}
}

// run has a client ask three times for a lock that is held, and releases the lock later.
func run(name, config string, command ...string) {
	s := &server{lock: make(chan struct{}, 1)}
	s.lock <- struct{}{}
	backend := httptest.NewServer(s)
	address := backend.Listener.Addr().String()
	if command != nil {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		proxy := listener.Addr().String()
		check(listener.Close())
		check(os.WriteFile("config", fmt.Appendf(nil, config, proxy, address), 0o600))
		process := exec.Command(command[0], command[1:]...)
		check(process.Start())
		defer process.Wait()
		defer process.Process.Signal(syscall.SIGTERM)
		address = proxy
		for i := 0; ; i++ {
			conn, err := net.Dial("tcp", address)
			if err == nil {
				conn.Close()
				break
			} else if i == 100 {
				panic(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}

	for range 3 {
		ask(address)
	}
	time.Sleep(2 * time.Second)
	waiting := s.waiting.Load()
	<-s.lock
	time.Sleep(time.Second)
	fmt.Printf("%s: requests in the queue %d, lock taken after its release %v, errors %d\n",
		name, waiting, len(s.lock) == 1, s.failed.Load())
}

func main() {
	dir, err := os.Getwd()
	check(err)
	run("no proxy", "")
	run("nginx", nginx, "nginx", "-p", dir, "-c", "config")
	run("Apache", apache, "apache2", "-D", "FOREGROUND", "-d", dir, "-f", "config")
	run("HAProxy", haproxy, "haproxy", "-f", "config")
	run("HAProxy with abortonclose", haproxy+"  option abortonclose\n", "haproxy", "-f", "config")
}
GO
go mod init finding >/dev/null 2>&1
haproxy -v | sed -n 1p
apache2 -v | sed -n 1p
nginx -v 2>&1
output=$(go run .)
echo "$output"
expected='no proxy: requests in the queue 0, lock taken after its release false, errors 0
nginx: requests in the queue 0, lock taken after its release false, errors 0
Apache: requests in the queue 3, lock taken after its release true, errors 0
HAProxy: requests in the queue 3, lock taken after its release true, errors 0
HAProxy with abortonclose: requests in the queue 0, lock taken after its release false, errors 0'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
