//go:build e2e

package recipes_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/apitest"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// In these configurations, DIR stands for a temporary directory and SIDECAR for the address of the API. The second
// server of nginx has the trailing slash that the HTTP API guide warns about, so it decodes and normalizes paths.
const (
	nginxConfig = `daemon off; master_process off; pid DIR/nginx.pid; error_log stderr; events {}
http {
    access_log off;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; uwsgi_temp_path DIR; scgi_temp_path DIR;
    server { listen unix:DIR/nginx;    location / { proxy_pass http://SIDECAR; } }
    server { listen unix:DIR/decoding; location / { proxy_pass http://SIDECAR/; } }
}
`
	haproxyConfig = `global
    maxconn 16
listen sidelock
    mode http
    option abortonclose
    timeout connect 1m
    timeout client 1m
    timeout server 1m
    bind unix@DIR/haproxy
    server sidecar SIDECAR
`
)

func TestReverseProxy_UnusualNames_NeverReachAnotherLock(t *testing.T) {
	t.Parallel()
	sidecar, dir := testcluster.Start(t, 1).Nodes[0].API, testcluster.ShortTempDir(t)
	expand := strings.NewReplacer("DIR", dir, "SIDECAR", sidecar).Replace
	testcluster.StartReverseProxy(t, expand(nginxConfig), "nginx", "-e", "stderr", "-c")
	testcluster.StartReverseProxy(t, expand(haproxyConfig), "haproxy", "-db", "-f")

	for _, proxy := range []string{"nginx", "haproxy", "decoding"} {
		c := connectToProxy(t, filepath.Join(dir, proxy))
		for _, name := range apitest.UnusualNames {
			var grant api.LockGrant
			err := c.Do(t.Context(), http.MethodPost, "/v1/locks/"+url.PathEscape(name), url.Values{"mode": {"shared"}}, &grant)
			if proxy == "decoding" && strings.Contains(name, "/") {
				if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "proxy_pass") {
					t.Errorf("%s: %q reached %q with error %v, want a rejection", proxy, name, grant.Name, err)
				}
			} else if err != nil || grant.Name != name {
				t.Errorf("%s: %q reached %q with error %v", proxy, name, grant.Name, err)
			}
		}
	}
}

func connectToProxy(t *testing.T, socket string) *client.Client {
	t.Helper()
	testcluster.Eventually(t, time.Minute, fmt.Sprint("a proxy on ", socket), func() error {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	c, err := client.New("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
