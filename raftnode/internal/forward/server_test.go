package forward

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// testServer serves one end of a connection, and returns the other end. The node has no part in Raft.
// done is closed when the server has ended the connection.
func testServer(t *testing.T) (near net.Conn, done <-chan struct{}) {
	t.Helper()
	table := peers.NewTable(&peers.Self{ClusterName: func() string { return "" }, ID: "me", Name: "n1"}, peer.NewBook(nil), time.Second)
	s := &Server{Peers: table,
		Replica: replica.New(replica.Config{Clock: replica.SystemClock{}, Log: slog.New(slog.DiscardHandler)})}
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Serve(context.Background(), far, peer.Hello{Identity: peer.Identity{NodeID: "somebody"}})
	}()
	return near, ended
}

func TestServer_Garbage_IsRefused(t *testing.T) {
	near, done := testServer(t)
	c := &Conn{out: newFrameWriter(near), calls: map[uint64]func([]byte, error){}}
	c.wg.Go(c.out.run)
	c.wg.Go(c.read)
	good := lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "l", Lease: "3q2-7wEjRWeJqrvM3e7_AA"}
	encoded := lease.Append(nil, &good)
	for what, sent := range map[string]struct {
		kind    byte
		payload []byte
		want    error
	}{
		"a command of garbage":  {frameCommand, []byte{0xff, 0xff, 0xff}, errUnknownRequest},
		"a command with a tail": {frameCommand, append(bytes.Clone(encoded), 0), errUnknownRequest},
		"a command cut short":   {frameCommand, encoded[:len(encoded)-1], errUnknownRequest},
		"no command":            {frameCommand, nil, errUnknownRequest},
		"a query of garbage":    {frameQuery, []byte{0xff}, errUnknownRequest},
		"a watch cut short":     {frameWatch, []byte(`{"space":1,"name":"l"`), errUnknownRequest},
		"a watch of no lock":    {frameWatch, []byte(`{"space":77,"name":"l"}`), errUnknownRequest},
		"a ping of garbage":     {framePing, []byte{0xff}, errUnknownRequest},
		"an unknown kind":       {77, nil, errUnknownRequest},
		"a command":             {frameCommand, encoded, replica.ErrNotLeader},
		"a query":               {frameQuery, lease.Append(nil, &lease.Query{Kind: lease.QueryVia}), replica.ErrNotLeader},
	} {
		if _, err := c.roundTrip(t.Context(), sent.kind, sent.payload); err != sent.want {
			t.Errorf("%s: answered with %v, want %v", what, err, sent.want)
		}
	}
	c.close(replica.ErrClosing)
	c.wg.Wait()
	<-done
}

// A busy connection may never pause between two frames. Only an idle one is closed.
func TestServer_IdleConnection_IsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, done := testServer(t)
		go func() { // answers are not tested here
			for in := bufio.NewReader(near); ; {
				if _, _, _, err := readFrame(in); err != nil {
					return
				}
			}
		}()
		frame := binary.BigEndian.AppendUint32(nil, 9) // the size of what follows
		frame = append(binary.BigEndian.AppendUint64(frame, 7), frameUnwatch)
		next := frame[:5]
		for begun := time.Now(); time.Since(begun) < 3*idleTimeout; time.Sleep(idleTimeout / 4) {
			if _, err := near.Write(next); err != nil {
				t.Fatalf("closed after %v: %v", time.Since(begun), err)
			}
			next = append(append([]byte{}, frame[5:]...), frame[:5]...)
		}
		quiet := time.Now()
		<-done
		if took := time.Since(quiet); took > idleTimeout {
			t.Errorf("an idle connection is closed after %v", took)
		}
	})
}

func TestHandlePong_MalformedPong_IsIgnored(t *testing.T) {
	self := &peers.Self{ID: "me"}
	self.BelongTo("c", nil)
	table := peers.NewTable(self, peer.NewBook(nil), time.Second)
	view := &peers.View{Cluster: "c", Term: 1}
	view.Seal()
	table.Learn(view)
	c := NewClient(Config{Peers: table, Log: slog.New(slog.DiscardHandler)})
	for _, pong := range []string{"", "{", `{"nodes":{}}`, `{"view":{"nodes":1}}`} {
		c.handlePong(time.Now(), 0, "stranger", []byte(pong))
	}
	if table.View() != view || !table.Get("stranger").Contact.IsZero() {
		t.Error("a malformed answer to a ping changed what the node knows")
	}
}

// If the versions differed, the Raft leader would send the whole view with each answer.
func TestHandlePong_ViewHasNewField_VersionIsTheLeaders(t *testing.T) {
	self := &peers.Self{ID: "me"}
	self.BelongTo("c", nil)
	c := NewClient(Config{Peers: peers.NewTable(self, peer.NewBook(nil), time.Second),
		Replica: replica.New(replica.Config{Clock: replica.SystemClock{}, Log: slog.New(slog.DiscardHandler)})})
	c.handlePong(time.Now(), 0, "leader", []byte(`{"new":1,"view":{"cluster":"c","term":1,"new":1,"version":7}}`))
	if got := c.ownState().View; got != 7 {
		t.Errorf("the next ping names the view %d, want 7", got)
	}
}

// unobserved is the node of a replica that restores a snapshot.
type unobserved struct {
	replica.Observer
	replica.Feed
}

func (unobserved) Restored(*lease.State, time.Duration) {}
func (unobserved) Restart(uint64)                       {}

// The sidecar can have connected before the level was raised, or before the new Raft leader was ready.
func TestPing_ReleaseTooOld_IsDisconnected(t *testing.T) {
	s, h := &Server{Peers: peers.NewTable(&peers.Self{}, peer.NewBook(nil), time.Second),
		Replica: replica.New(replica.Config{Clock: replica.SystemClock{}, Log: slog.New(slog.DiscardHandler),
			Observer: unobserved{}, Feed: unobserved{}})}, peer.Hello{Identity: peer.Identity{NodeID: "old"}}
	near, far := net.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Serve(t.Context(), far, h)
	}()
	c := &Conn{out: newFrameWriter(near), calls: map[uint64]func([]byte, error){}}
	c.wg.Go(c.out.run)
	c.wg.Go(c.read)
	defer c.end(replica.ErrClosing)
	if _, err := c.roundTrip(t.Context(), framePing, []byte("{}")); err != replica.ErrNotLeader {
		t.Fatalf("a ping before: %v", err)
	}
	state, settings, snapshot := lease.New(), lease.DefaultSettings(), bytes.Buffer{}
	state.Apply(1, 1, lease.Entry{Term: 1, Commands: []lease.Command{{Op: lease.OpConfigure, Settings: &settings}}})
	if _, err := state.Snapshot().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := s.Replica.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.roundTrip(t.Context(), framePing, []byte("{}")); !errors.Is(err, errCut) {
		t.Fatalf("a ping afterwards: %v", err)
	}
	<-ended
	if code, _ := s.Admit(h); code != peer.CodeVersion {
		t.Errorf("when it connects again: %q", code)
	}
}

// Above the limit, sidecars would use up the sessions and the connections of those that work.
func TestAdmit_GroupFull_OnlyKnownSidecars(t *testing.T) {
	table := peers.NewTable(&peers.Self{ClusterName: func() string { return "" }, ID: "me", Name: "n1"}, peer.NewBook(nil),
		time.Second)
	view := &peers.View{Nodes: []peers.Sidecar{{ID: "known", Role: peers.Agent}}}
	for i := range MaxSidecars {
		if isFull(table, view, "new") {
			t.Fatalf("the group is full with %d sidecars", i)
		}
		table.Book.Connected(peer.Hello{Identity: peer.Identity{NodeID: fmt.Sprint("node-", i)}})
	}
	if !isFull(table, view, "new") || isFull(table, view, "known") {
		t.Errorf("refused: a new one %v, a known one %v", isFull(table, view, "new"), isFull(table, view, "known"))
	}
}
