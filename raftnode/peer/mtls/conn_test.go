package mtls

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// A snapshot is an example of such a transfer.
func TestConn_LargeFullDuplexTransfer_Succeeds(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		a := startNode(t, network, "a", managerFromSecrets(t, oldSecret))
		b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
		c := a.mustDial(b)
		must(t, c.SetDeadline(time.Now().Add(3*waitTimeout)))
		sent, got := make([]byte, 8<<20), make([]byte, 8<<20)
		rand.Read(sent)
		failed := make(chan error, 1)
		go func() { _, err := c.Write(sent); failed <- err }()
		_, err := io.ReadFull(c, got)
		must(t, err)
		must(t, <-failed)
		if !bytes.Equal(sent, got) {
			t.Fatal("other bytes came back")
		}
	})
}

// Over a pipe, a close_notify would block until the other side read it.
func TestConn_Close_DoesNotWaitForHungPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := managerFromSecrets(t, oldSecret)
		left, right := net.Pipe()
		accepted := make(chan net.Conn, 1)
		go func() { c, _ := s.Server(t.Context(), right); accepted <- c }()
		c, err := s.Client(t.Context(), left, "right")
		must(t, err)
		<-accepted // and never reads
		began := time.Now()
		must(t, c.Close())
		if took := time.Since(began); took != 0 {
			t.Fatalf("took %v", took)
		}
	})
}

// The context aborts a handshake even if the connection has no deadline, but does not affect a connection whose
// handshake has completed.
func TestHandshake_ContextDone_Aborts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := tlsStateFromSecrets([]string{oldSecret})
		must(t, err)
		tr := &Manager{}
		tr.currentState.Store(s)
		for name, shake := range map[string]func(context.Context, net.Conn) (net.Conn, error){
			"server": tr.Server,
			"client": func(ctx context.Context, c net.Conn) (net.Conn, error) { return tr.Client(ctx, c, "other") },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			left, right := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, right) }()
			began := time.Now()
			_, err := shake(ctx, left)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "it is unresponsive") ||
				time.Since(began) != time.Second {
				t.Errorf("%s: after %v: %v", name, time.Since(began), err)
			}
			cancel()
			left.Close()
		}
		ctx, cancel := context.WithCancel(t.Context())
		left, right := net.Pipe()
		go func() {
			if c, err := tr.Server(ctx, right); err == nil {
				_, _ = io.Copy(c, c)
			}
		}()
		c, err := tr.Client(ctx, left, "other")
		must(t, err)
		synctest.Wait() // the server's handshake finishes after the client's
		cancel()
		must(t, ping(c))
		c.Close()
	})
}

func TestConn_TrafficIsEncrypted(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		s := managerFromSecrets(t, oldSecret)
		l := listen(t, network)
		b := startNode(t, network, "recognizable-name", s)
		seen := make(chan []byte, 1)
		go func() { // an eavesdropping proxy
			from, err := l.Accept()
			if err != nil {
				return
			}
			to, err := network.Host("other").Dial(t.Context(), b.addr())
			if err != nil {
				return
			}
			var captured bytes.Buffer
			go func() { _, _ = io.Copy(to, from); to.Close() }()
			_, _ = io.Copy(io.MultiWriter(from, &captured), to)
			seen <- captured.Bytes()
		}()
		a := startNode(t, network, "a", s)
		c, err := a.dialAt(b, l.Addr().String())
		must(t, err)
		c.Close()
		captured := <-seen
		if len(captured) < 500 || bytes.Contains(captured, []byte("ping")) || bytes.Contains(captured, []byte("recognizable")) {
			t.Fatalf("%d bytes: %q", len(captured), captured)
		}
	})
}
