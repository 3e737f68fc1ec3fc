//go:build unix

package client

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/socketid"
)

// sentSocketHeader returns the description that c sends to a server that runs echoSocketHeader.
func sentSocketHeader(t *testing.T, c *Client) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.baseURL, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.httpClient.Do(c.withSocketHeader(req))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.Header.Get(api.SocketHeader)
}

func echoSocketHeader(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(api.SocketHeader, r.Header.Get(api.SocketHeader))
}

// serveUnix runs echoSocketHeader on a new socket, and then moves that to path.
func serveUnix(t *testing.T, path string) {
	l, err := net.Listen("unix", path+"~")
	if err != nil {
		t.Error(err)
		return
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(echoSocketHeader)}}
	server.Start()
	t.Cleanup(server.Close)
	if err := os.Rename(path+"~", path); err != nil {
		t.Error(err)
	}
}

func TestSocketHeader_TCP_SentOnlyWithOwnTransport(t *testing.T) {
	described := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, _ := net.ResolveTCPAddr("tcp", r.RemoteAddr)
		described <- socketid.TCP(client, r.Context().Value(http.LocalAddrContextKey).(net.Addr))
		echoSocketHeader(w, r)
	}))
	defer server.Close()
	for _, base := range []string{server.URL, server.URL + "," + server.URL} {
		if got, want := sentSocketHeader(t, mustNew(t, base)), <-described; got != want {
			t.Errorf("%s: got %q, want %q", base, got, want)
		}
	}
	if got := sentSocketHeader(t, mustNew(t, server.URL, WithTransport(&http.Transport{}))); got != "" {
		t.Errorf("a connection of the program's transport is described as %q", got)
	}
}

func TestSocketHeader_Unix_DescribesPooledConnection(t *testing.T) {
	path := t.TempDir() + "/s"
	serveUnix(t, path)
	c := mustNew(t, "unix://"+path)
	want := socketid.Unix(path)
	if got := sentSocketHeader(t, c); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	serveUnix(t, path)
	if got := sentSocketHeader(t, c); got != want {
		t.Errorf("after the file was replaced: got %q, want %q", got, want)
	}
}

func TestSocketHeader_Unix_ReplacedDuringDial_NotSent(t *testing.T) {
	path := t.TempDir() + "/s"
	serveUnix(t, path)
	c := mustNew(t, "unix://"+path)
	c.balancer.dialAddr = func(ctx context.Context, network, address string) (net.Conn, error) {
		serveUnix(t, path)
		return c.balancer.DialContext(ctx, network, address)
	}
	if got := sentSocketHeader(t, c); got != "" {
		t.Errorf("got %q, want no description", got)
	}
}
