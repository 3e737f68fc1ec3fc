//go:build e2e

package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// limitOpenFiles limits the number of files that the node's next process may open.
func limitOpenFiles(t *testing.T, n *testcluster.Node, files int) {
	t.Helper()
	n.Program = filepath.Join(t.TempDir(), "limited")
	writeScript(t, n.Program, fmt.Sprintf("#!/bin/sh\nulimit -n %d\nexec %s \"$@\"\n", files, testcluster.Binary()))
}

// dialIdle opens count connections, tries one request on each, and leaves them open.
func dialIdle(t *testing.T, addr string, count int) {
	t.Helper()
	for range count {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if err := c.SetDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			continue
		}
		if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err == nil {
			resp.Body.Close()
		}
	}
}

// TestFileLimit_IdleConnections_DoNotExhaustDescriptors checks that idle connections leave enough file descriptors
// for API requests, probes and a member that restarts.
func TestFileLimit_IdleConnections_DoNotExhaustDescriptors(t *testing.T) {
	parallel(t)
	const files = 256
	g := testcluster.NewUnstarted(t, 3)
	crowded, other := g.Nodes[0], g.Nodes[1]
	limitOpenFiles(t, crowded, files)
	ops := testcluster.NewUnstarted(t, 1).Nodes[0].API
	crowded.Start("--ops-addr", ops)
	other.Start()
	g.Nodes[2].Start()
	g.AwaitReady()
	dialIdle(t, crowded.API, files+files/8)
	other.Kill()
	crowded.Post("/v1/locks/job", "ttl", "1h").Want(t, 201)
	other.Start()
	other.AwaitReady()
	client := http.Client{Timeout: testenv.Timeout}
	resp, err := client.Get("http://" + ops + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("the probe's status is %d", resp.StatusCode)
	}
}
