package store

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// Every ping reads the membership, and every check of the role updates it, so neither must wait for peers.json. A named pipe
// without a reader simulates a frozen file system.
func TestMembership_SavePeersHangs_DoesNotBlock(t *testing.T) {
	d, _ := mustOpen(t, t.TempDir())
	pipe := filepath.Join(d.Path(), peersFile+".tmp")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	saved := make(chan struct{})
	go func() {
		defer close(saved)
		_ = d.SavePeers(t.Context(), map[string]peer.PersistedPeer{"n_a": {Endpoint: peer.Endpoint{Address: "127.0.0.1:1"}}})
	}()
	for d.peersMu.TryLock() { // until SavePeers has started
		d.peersMu.Unlock()
		time.Sleep(time.Millisecond)
	}
	read := make(chan Membership)
	go func() {
		_ = d.UpdateMembership(func(*Membership) {})
		read <- d.Membership()
	}()
	select {
	case <-read:
	case <-time.After(testenv.Timeout):
		t.Error("the membership waits for the disk")
	}
	end, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer end.Close()
	<-saved
}
