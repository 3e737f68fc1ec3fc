package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNew_AddressList_IsAccepted(t *testing.T) {
	for list, want := range map[string]string{
		"http://a:1,http://b:2":           "a:1 b:2",
		" https://a/ ,\thttps://b:2/\n":   "a b:2",
		"localhost:1,http://b:2, [::1]:3": "localhost:1 b:2 [::1]:3",
		"localhost:1,localhost:2":         "localhost:1 localhost:2",
	} {
		c := mustNew(t, list)
		var hosts []string
		for _, s := range c.balancer.servers {
			hosts = append(hosts, s.url.Host)
		}
		if got := strings.Join(hosts, " "); got != want || !c.canFailOver {
			t.Errorf("%q: got %q, want %q; can fail over: %v", list, got, want, c.canFailOver)
		}
	}
	if c := mustNew(t, " unix:///a%2Cb "); c.balancer.socketPath != "/a,b" {
		t.Errorf("the socket is %q", c.balancer.socketPath)
	}
}

func TestNew_InvalidAddressList_NamesCause(t *testing.T) {
	for list, want := range map[string]string{
		" ":                          "empty entry",
		"http://a,":                  "empty entry",
		"http://a, ,http://b":        "empty entry",
		"http://a:1,b:1":             "has no scheme",
		"https://a,localhost:1":      "different schemes",
		"http://a,http://b/locks":    "has a path",
		"http://a/locks,http://b":    "has a path",
		"localhost:1,unix:///s":      "Unix socket",
		"unix:///s,unix:///t":        "Unix socket",
		"http://a,http://b?s3cr3t":   "invalid",
		"https://user:1,s3cr3t@host": "invalid",
	} {
		if _, err := New(list); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cr3t") {
			t.Errorf("%q: got %v, want %q", list, err, want)
		}
	}
	_, err := New("http://a,http://b", WithTransport(&http.Transport{}))
	if text := fmt.Sprint(err); !strings.Contains(text, "WithTransport") || !strings.Contains(text, "list") {
		t.Errorf("with a transport: %v", err)
	}
}

func TestDial_AddressList_SpreadsClientsAndVisitsEachSidecarOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := []string{"10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1", "127.0.0.1:1"}
		firsts := map[string]bool{}
		for range 200 {
			lb := newTestBalancer("", "localhost", "locks.example.com")
			firsts[lb.dialedAddress(t)] = true
			var visited []string
			for range want {
				visited = append(visited, lb.dialedAddress(t))
				lb.failOver(lb.endpoints[0], nil)
			}
			if slices.Sort(visited); !slices.Equal(visited, want) {
				t.Fatalf("visited %v, want %v", visited, want)
			}
		}
		if len(firsts) != len(want) { // chance leaves an address unused in fewer than 1 of 10^24 runs
			t.Errorf("200 clients start with %v", firsts)
		}
	})
}

func TestDial_EntryDoesNotResolve_UsesOthers(t *testing.T) {
	for lookupTime, want := range map[time.Duration]time.Duration{0: 0, 10 * time.Second: dialFallbackDelay} {
		synctest.Test(t, func(t *testing.T) {
			lb := newTestBalancer("", "gone.example.com", "10.0.0.1")
			lb.lookupHost = func(_ context.Context, host string) ([]string, error) {
				if host == "10.0.0.1" {
					return []string{host}, nil
				}
				time.Sleep(lookupTime)
				return nil, &net.DNSError{Name: host}
			}
			began := time.Now()
			if got := lb.dialedAddress(t); got != "10.0.0.1:1" || time.Since(began) != want {
				t.Errorf("connected to %s after %v, want 10.0.0.1:1 after %v", got, time.Since(began), want)
			}
			time.Sleep(lookupTime)
		})
	}
}

func TestDial_OnlyWorkingEntryResolvesSlowly_NextDialUsesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lb := newTestBalancer("10.0.0.1:1", "slow.example.com", "10.0.0.1")
		lb.lookupHost = func(ctx context.Context, host string) ([]string, error) {
			if host == "10.0.0.1" {
				return []string{host}, nil
			}
			select {
			case <-time.After(time.Second):
				return []string{"10.0.0.2"}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
		defer cancel()
		if _, err := lb.dial(ctx, "tcp", ""); err == nil {
			t.Fatal("connected to the unreachable address")
		}
		if got := lb.dialedAddress(t); got != "10.0.0.2:1" {
			t.Errorf("connected to %s", got)
		}
	})
}

func TestAddressList_HostAndTLS_UseNameOfEntryInUse(t *testing.T) {
	for _, mode := range []string{"plain", "CA", "system roots"} {
		t.Run(mode, func(t *testing.T) {
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				w.Header().Set("Got-Host", r.Host)
				fmt.Fprintf(w, `{"Host":%q}`, r.Host)
			}))
			defer server.Close()
			server.Config.ErrorLog = log.New(io.Discard, "", 0) // one handshake is meant to fail
			scheme, options := "https://", []Option{WithRetryTimeout(0)}
			if mode == "plain" {
				scheme = "http://"
				server.Start()
			} else {
				server.StartTLS() // the certificate is valid for example.com
			}
			if mode == "CA" {
				options = append(options, WithCA(certificatePEM(server)))
			}
			newClient := func(down, up string) *Client {
				c := mustNew(t, scheme+down+":1,"+scheme+up+":2", options...)
				if mode == "system roots" {
					roots := x509.NewCertPool()
					roots.AddCert(server.Certificate())
					c.tlsFiles.config.Store(&tls.Config{RootCAs: roots})
				}
				c.balancer.lookupHost = func(context.Context, string) ([]string, error) { return []string{"10.0.0.1"}, nil }
				c.balancer.dialAddr = func(ctx context.Context, network, address string) (net.Conn, error) {
					if address == "10.0.0.1:1" {
						return nil, errors.New("down")
					}
					return c.balancer.DialContext(ctx, network, server.Listener.Addr().String())
				}
				return c
			}

			c := newClient("other.test", "example.com")
			for _, method := range []string{http.MethodGet, http.MethodPost} { // on a new and on a reused connection
				var got struct{ Host string }
				err := c.Do(t.Context(), method, "/", map[string][]string{"a": {"b"}}, &got)
				if err != nil || got.Host != "example.com:2" {
					t.Errorf("%s: the host is %q: %v", method, got.Host, err)
				}
			}
			req, err := c.newPipelineRequest(t.Context(), strings.NewReader("\n"))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := c.httpClient.Do(c.withSocketHeader(req))
			if err != nil {
				t.Fatal(err)
			}
			if resp.Body.Close(); resp.Header.Get("Got-Host") != "example.com:2" {
				t.Errorf("pipeline: the host is %q", resp.Header.Get("Got-Host"))
			}

			err = newClient("example.com", "other.test").Do(t.Context(), http.MethodGet, "/", nil, new(struct{ Host string }))
			if mode != "plain" && !errors.As(err, new(x509.HostnameError)) {
				t.Errorf("with the certificate of another entry: %v", err)
			}
		})
	}
}
