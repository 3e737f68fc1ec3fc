package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/apitest"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// An application that leaks connections must not exhaust the sidecar's file descriptors or lock other clients out.
func TestConnectionLimit_IdleConnections_AreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 3
		node, waiting := newFakeNode(), make(chan struct{})
		node.acquire = func(ctx context.Context, c *lease.Acquire, wait time.Duration) (locks.TimedResult, error) {
			waiting <- struct{}{}
			<-ctx.Done()
			return locks.TimedResult{}, ctx.Err()
		}
		limit := clientconn.NewConnLimiter(most, slog.New(slog.DiscardHandler))
		dial := serveHandler(t, newAPI(httpapi.Config{Node: node}).Handler(), limit)
		var busy, idle []net.Conn
		for range most {
			idle = append(idle, dialStream(t, dial, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n").conn)
			time.Sleep(time.Millisecond)
		}
		for i := range most { // each evicts the connection that has been idle longest
			c := dial()
			if _, err := io.WriteString(c, rawPost("/v1/locks/a?wait=1h")); err != nil {
				t.Fatal(err)
			}
			receive(t, waiting)
			busy = append(busy, c)
			wantEvicted(t, idle[i])
		}
		wantEvicted(t, dial())
		for _, c := range busy {
			if err := c.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("a connection with a request was closed: %v", err)
			}
		}
	})
}

// Acquires beyond the limit are rejected with an explanation, while renewals and releases are still served.
func TestConnectionLimit_AllBlocked_RenewalsSucceed(t *testing.T) {
	const most = 7
	node, waiting := newFakeNode(), make(chan struct{})
	node.acquire = func(ctx context.Context, c *lease.Acquire, wait time.Duration) (locks.TimedResult, error) {
		waiting <- struct{}{}
		<-ctx.Done()
		return locks.TimedResult{}, ctx.Err()
	}
	api := httpapi.New(httpapi.Config{Node: node, ConnectionLimit: most + 1}).Handler()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for i := range most {
		r := formRequest("POST", "/v1/locks/a", "wait=1h").WithContext(ctx)
		r.RemoteAddr = fmt.Sprintf("10.0.0.%d:1", i)
		all.Go(func() { api.ServeHTTP(httptest.NewRecorder(), r) })
	}
	for range most {
		<-waiting
	}
	for _, r := range []*http.Request{
		formRequest("POST", "/v1/leases", ""), formRequest("PUT", "/v1/values/a", "value=1"),
		formRequest("DELETE", "/v1/values/a", ""),
	} {
		resp := doRequest(t, api, r)
		if why, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != 429 ||
			!strings.Contains(string(why), "too_many_requests") {
			t.Errorf("%s %s: status %d, %s, %v", r.Method, r.URL.Path, resp.StatusCode, why, err)
		}
	}
	for _, r := range []*http.Request{
		formRequest("PUT", "/v1/locks/a", "lease="+clientLeaseID), formRequest("DELETE", "/v1/locks/a", "lease="+clientLeaseID),
		formRequest("GET", "/livez", ""),
	} {
		if resp := doRequest(t, api, r); resp.StatusCode >= 300 {
			t.Errorf("%s %s: status %d", r.Method, r.URL.Path, resp.StatusCode)
		}
	}
	stop()
	all.Wait()
	if resp := doRequest(t, api, formRequest("GET", "/v1/locks/b", "")); resp.StatusCode != 200 {
		t.Errorf("finished requests still count toward the limit: status %d", resp.StatusCode)
	}
}

// A client that stalls in the middle of a request must not lock others out.
func TestConnectionLimit_PartialRequests_AreEvicted(t *testing.T) {
	for what, half := range map[string]string{
		"half a header": "GET /",
		"no body":       "POST /v1/locks/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n",
		"half a body":   "POST /v1/locks/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nttl=",
		"rejected body": "POST /v1/locks/a HTTP/1.1\r\nHost: evil.example\r\nContent-Length: 10\r\n\r\n",
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testPartialRequestsEvicted(t, half) })
		})
	}
}

func testPartialRequestsEvicted(t *testing.T, half string) {
	const most = 3
	limit := clientconn.NewConnLimiter(most, slog.New(slog.DiscardHandler))
	dial := serveHandler(t, newAPI(httpapi.Config{Node: newFakeNode()}).Handler(), limit)
	var halves []net.Conn
	for range most {
		c := dial()
		if _, err := io.WriteString(c, half); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		halves = append(halves, c)
	}
	late := dial()
	wantEvicted(t, halves[0])
	if _, err := io.WriteString(late, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := http.ReadResponse(bufio.NewReader(late), nil); err != nil {
		t.Errorf("the new connection was closed, and not the oldest: %v", err)
	}
}

// wantEvicted checks that the server closes c within a second of fake time, which is before any of its timeouts.
func wantEvicted(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Second)) // fails if c is already closed
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection is open")
	}
}

// This also applies to routes that ignore the body, because net/http would wait for it either before or after sending
// the response.
func TestRequest_BodyNeverArrives_RespondsAndCloses(t *testing.T) {
	for name, request := range map[string]string{
		"a probe":        "GET /livez HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n",
		"a foreign host": "POST /v1/locks/a HTTP/1.1\r\nHost: evil.example\r\nContent-Length: 10\r\n\r\n",
		"half of it":     "POST /v1/locks/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 10\r\n\r\nttl=",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := serve(t, httpapi.Config{Node: newFakeNode()})()
				if _, err := io.WriteString(conn, request); err != nil {
					t.Fatal(err)
				}
				if err := conn.SetReadDeadline(time.Now().Add(2 * httpapi.ReadTimeout)); err != nil {
					t.Fatal(err)
				}
				if all, err := io.ReadAll(conn); err != nil || len(all) == 0 {
					t.Errorf("%q, %v", all, err)
				}
			})
		})
	}
}

// The read timeout applies to receiving the request, not to producing its response.
func TestWait_LongerThanReadTimeout_Continues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode()
		node.acquire = func(ctx context.Context, c *lease.Acquire, wait time.Duration) (locks.TimedResult, error) {
			ctx, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			if <-ctx.Done(); ctx.Err() != context.DeadlineExceeded {
				t.Errorf("wait error = %v, want DeadlineExceeded", ctx.Err())
			}
			return grantedResult(c), nil
		}
		network := simnet.New()
		defer network.Close()
		l, err := network.Host("n1").Listen(":80")
		if err != nil {
			t.Fatal(err)
		}
		s := httpapi.NewServer(httpapi.New(httpapi.Config{Node: node}).UnixSocketHandler(), nil, nil)
		go func() { _ = s.Serve(clientconn.NewCloseTrackingListener(l)) }()
		defer s.Close()
		conn, err := network.Host("client").Dial(t.Context(), "n1:80")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, request := range []string{
			"POST /v1/locks/a?wait=1h HTTP/1.1\r\nHost: n1\r\n\r\n",
			"POST /v1/locks/a HTTP/1.1\r\nHost: n1\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 7\r\n\r\nwait=1h",
		} {
			if _, err := io.WriteString(conn, request); err != nil {
				t.Fatal(err)
			}
			if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != http.StatusCreated {
				t.Errorf("%v, %v", resp, err)
			} else if _, err := io.Copy(io.Discard, resp.Body); err != nil {
				t.Error(err)
			}
		}
	})
}

// Clients that connect in quick succession must not evict each other before any of them is served.
func TestConnectionLimit_ConnectBurst_EachGetsGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 3
		network := simnet.New()
		defer network.Close()
		l, err := network.Host("n1").Listen(":80")
		if err != nil {
			t.Fatal(err)
		}
		s := httpapi.NewServer(httpapi.New(httpapi.Config{Node: newFakeNode()}).UnixSocketHandler(), nil,
			clientconn.NewConnLimiter(most, slog.New(slog.DiscardHandler)))
		go func() { _ = s.Serve(clientconn.NewCloseTrackingListener(l)) }()
		defer s.Close()
		var clients []net.Conn
		for range most + 1 {
			c, err := network.Host("client").Dial(t.Context(), "n1:80")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			clients = append(clients, c)
		}
		synctest.Wait()
		for i, c := range clients {
			if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n"); err != nil {
				t.Errorf("client %d: %v", i, err)
			} else if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
				t.Errorf("client %d: %v", i, err)
			}
		}
	})
}

// Several listeners evict at the same time, so one may close a connection that another has just accepted.
func TestConnectionLimit_SeveralListeners_EvictConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New()
		defer network.Close()
		busy := make(chan struct{})
		s := httpapi.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-busy }), nil,
			clientconn.NewConnLimiter(1, slog.New(slog.DiscardHandler)))
		defer s.Close()
		defer close(busy)
		const listeners = 8
		for i := range listeners {
			l, err := network.Host("n1").Listen(fmt.Sprint(":", 80+i))
			if err != nil {
				t.Fatal(err)
			}
			go func() { _ = s.Serve(clientconn.NewCloseTrackingListener(l)) }()
		}
		for range 20 { // the order of the listeners varies
			for i := range listeners {
				c, err := network.Host("client").Dial(t.Context(), fmt.Sprint("n1:", 80+i))
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: n1\r\n\r\n"); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
		}
	})
}

// pipeListener is a listener whose connections are unbuffered.
type pipeListener chan net.Conn

func (p pipeListener) Accept() (net.Conn, error) {
	if c, open := <-p; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipeListener) Close() error { close(p); return nil }
func (pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

// A client that does not read its responses must not lock others out.
func TestConnectionLimit_ResponseNotRead_IsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := httpapi.NewServer(httpapi.New(httpapi.Config{Node: newFakeNode()}).UnixSocketHandler(), nil,
			clientconn.NewConnLimiter(1, slog.New(slog.DiscardHandler)))
		l := make(pipeListener)
		go func() { _ = s.Serve(l) }()
		defer s.Close()
		dial := func() net.Conn {
			client, server := net.Pipe()
			l <- server
			return client
		}
		ask := func(c net.Conn, path string) {
			if _, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: n1\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		hog := dial()
		defer hog.Close()
		ask(hog, "/openapi.yaml")
		other := dial()
		defer other.Close()
		for range 2 { // the connection stays open
			ask(other, "/livez")
			answer, err := http.ReadResponse(bufio.NewReader(other), nil)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, answer.Body)
			synctest.Wait()
		}
	})
}

// The client with an API key has been idle longer than all the others.
func TestConnectionLimit_Unauthenticated_EvictedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := httpapi.New(httpapi.Config{Node: newFakeNode(), Keys: newKeyring(t, apitest.AuthFile)})
		s := httpapi.NewServer(api.UnixSocketHandler(), nil, clientconn.NewConnLimiter(3, slog.New(slog.DiscardHandler)))
		l := make(pipeListener)
		go func() { _ = s.Serve(l) }()
		defer s.Close()
		ask := func(c net.Conn, path, key string) int {
			if _, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: n1\r\n"+key+"\r\n"); err != nil {
				return 0
			}
			answer, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				return 0
			}
			_, _ = io.Copy(io.Discard, answer.Body)
			return answer.StatusCode
		}
		dial := func() net.Conn {
			client, server := net.Pipe()
			l <- server
			return client
		}
		const key = "Authorization: Bearer " + apitest.AllPermissionsKey + "\r\n"
		known := dial()
		defer known.Close()
		if got := ask(known, "/v1/cluster", key); got != http.StatusOK {
			t.Fatal(got)
		}
		for range 5 {
			anonymous := dial()
			defer anonymous.Close()
			for range 3 { // it is never idle for long
				time.Sleep(100 * time.Millisecond)
				if got := ask(anonymous, "/livez", ""); got != http.StatusOK {
					t.Fatal(got)
				}
			}
		}
		if got := ask(known, "/v1/cluster", key); got != http.StatusOK {
			t.Errorf("the client with a key: %d", got)
		}
	})
}

// Further requests that an unauthenticated caller has sent ahead get no response.
func TestUnauthenticated_MoreRequests_AreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := serve(t, httpapi.Config{Node: newFakeNode(), Keys: newKeyring(t, apitest.AuthFile)})()
		if _, err := io.WriteString(c, strings.Repeat("GET /v1/cluster HTTP/1.1\r\nHost: localhost\r\n\r\n", 3)); err != nil {
			t.Fatal(err)
		}
		if all, _ := io.ReadAll(c); strings.Count(string(all), "HTTP/1.1 401") != 1 {
			t.Errorf("%s", all)
		}
	})
}

// A client that reads slowly must not delay the work of the sidecar.
func TestMetrics_ResponsesNotRead_HandlerDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := 0
		h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			running++
			_, _ = w.Write(make([]byte, 1<<20))
			running--
		})
		api := httpapi.New(httpapi.Config{Node: newFakeNode(), MetricsHandler: h})
		s := httpapi.NewServer(api.OpsHandler(), nil, nil)
		l := make(pipeListener)
		go func() { _ = s.Serve(clientconn.NewCloseTrackingListener(l)) }()
		defer s.Close()
		client, server := net.Pipe()
		defer client.Close()
		l <- server
		if _, err := io.WriteString(client, "GET /metrics HTTP/1.1\r\nHost: n1\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); running != 0 {
			t.Error("the handler waits for its client")
		}
	})
}

func TestResponse_ClientNeverReads_IsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := httpapi.NewServer(httpapi.New(httpapi.Config{Node: newFakeNode()}).UnixSocketHandler(), nil, nil)
		l := make(pipeListener)
		go func() { _ = s.Serve(clientconn.NewCloseTrackingListener(l)) }()
		defer s.Close()
		for _, path := range []string{"/livez", "/openapi.yaml", "/nothing"} {
			client, server := net.Pipe()
			defer client.Close()
			l <- server
			if _, err := io.WriteString(client, "GET "+path+" HTTP/1.1\r\nHost: n1\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(httpapi.LargeResponseWriteTimeout + time.Second)
			if _, err := client.Read(make([]byte, 1)); err == nil {
				t.Errorf("%s: the connection is open", path)
			}
		}
	})
}
