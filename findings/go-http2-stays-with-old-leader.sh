#!/usr/bin/env bash
# Topic: Go runtime and libraries
# Go 1.26: after a failover, an HTTPS client sends requests to the old leader for 20 minutes.
#
# Expected by most people: if a request times out, the client closes its connection. The next
# request opens another one, and DNS or the load balancer leads it to the new leader.
#
# Observed: a client renews a lease every 5 s, with a timeout of 2 s. The leader hangs, and new
# connections reach another one at once. With HTTP/1.1, one renewal fails. With HTTP/2, which is the
# default, 250 renewals fail.
#
# Source: cleanupWriteRequest in net/http/h2_bundle.go cancels the request and keeps the connection,
# as other requests may use it (issue 36026). Each cancelled request takes up one of its streams
# until the server answers, and a Go server allows 250. If the old leader's machine is gone, TCP
# closes the connection after about 15 minutes. Set HTTP2.SendPingTimeout of the http.Transport.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >leader_test.go <<'GO'
package finding

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// listener accepts the connections that are sent to its channel.
type listener struct {
	conns chan net.Conn
	close func()
}

func (l listener) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l listener) Addr() net.Addr { return &net.TCPAddr{} }
func (l listener) Close() error   { l.close(); return nil }

// connection leads to a leader that reads nothing more once it hangs.
type connection struct {
	net.Conn
	hangs *atomic.Bool
}

func (c connection) Write(b []byte) (int, error) {
	if c.hangs.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func grant(http.ResponseWriter, *http.Request) {}

// run renews a lease every 5 s, and prints how many renewals fail after a failover.
func run(t *testing.T, name string, http2 bool, config *http.HTTP2Config) {
	synctest.Test(t, func(t *testing.T) {
		conns := make(chan net.Conn)
		server := &httptest.Server{
			Listener:    listener{conns, sync.OnceFunc(func() { close(conns) })},
			Config:      &http.Server{Handler: http.HandlerFunc(grant)},
			EnableHTTP2: http2,
		}
		server.StartTLS()
		defer server.Close()

		hangs := new(atomic.Bool)
		client := server.Client()
		client.Timeout = 2 * time.Second
		transport := client.Transport.(*http.Transport)
		transport.HTTP2 = config
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			conns <- theirs
			return connection{ours, hangs}, nil
		}
		renew := func() error {
			response, err := client.Get("https://example.com/lease")
			if err != nil {
				return err
			}
			return response.Body.Close()
		}

		if err := renew(); err != nil {
			t.Fatal(err)
		}
		hangs.Store(true)
		hangs = new(atomic.Bool) // for connections to the new leader
		failover := time.Now()
		failed := 0
		for renew() != nil {
			failed++
			time.Sleep(3 * time.Second)
		}
		fmt.Printf("%s: failed renewals %d, in %v\n", name, failed, time.Since(failover))
	})
}

func TestLeader(t *testing.T) {
	run(t, "HTTP/1.1", false, nil)
	run(t, "HTTP/2", true, nil)
	run(t, "HTTP/2 with pings", true, &http.HTTP2Config{
		SendPingTimeout: 2 * time.Second,
		PingTimeout:     2 * time.Second,
	})
}
GO
go mod init finding >/dev/null 2>&1
go version
output=$(go test -vet=off -count=1 -v . | grep renewals) || { go test -vet=off .; exit 1; }
echo "$output"
expected='HTTP/1.1: failed renewals 1, in 5s
HTTP/2: failed renewals 250, in 20m50s
HTTP/2 with pings: failed renewals 1, in 5s'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
