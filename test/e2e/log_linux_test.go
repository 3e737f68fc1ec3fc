//go:build e2e

package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// logToFullPipe redirects the node's log to a full pipe that is never read. It returns the read end.
func logToFullPipe(t *testing.T, n *testcluster.Node) *os.File {
	t.Helper()
	path := filepath.Join(filepath.Dir(n.Dir), n.Name+".pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = syscall.Write(fd, make([]byte, 4096))
	}
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatal(err)
	}
	n.LogTo(path)
	return os.NewFile(uintptr(fd), path)
}

// A hung log collector leaves the log pipe of every node full, including that of the Raft leader.
func TestLog_PipeFull_DoesNotBlockService(t *testing.T) {
	parallel(t)
	g := testcluster.NewUnstarted(t, 3)
	var pipes []*os.File
	for _, n := range g.Nodes {
		pipes = append(pipes, logToFullPipe(t, n))
		n.Start()
	}
	g.AwaitReady()
	follower := g.NodesExcept(g.Leader())[0]
	follower.Terminate()
	wantCleanExit(t, follower)
	follower.Start()
	follower.AwaitReady()
	for _, n := range g.Nodes {
		n.Post("/v1/locks/"+n.Name, "ttl", "1h").Want(t, 201)
	}
	for _, p := range pipes { // now the collector has exited
		p.Close()
	}
	for _, n := range g.Nodes {
		n.Signal(syscall.SIGHUP)
		n.Post("/v1/locks/after-"+n.Name, "ttl", "1h").Want(t, 201)
	}
}
