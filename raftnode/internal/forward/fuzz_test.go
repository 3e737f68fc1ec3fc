package forward

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// No sequence of frames makes the server panic, hang or allocate much more than one frame of the maximum size.
func FuzzServe(f *testing.F) {
	release := &lease.Release{ClaimRef: lease.ClaimRef{Kind: lease.KindLock, Name: "l", Lease: "3q2-7wEjRWeJqrvM3e7_AA"}}
	queryHeader := append(make([]byte, 9), prependCaller("web", nil)...)
	query := lease.AppendMessage(queryHeader, &lease.Query{Type: lease.QueryBarrier})
	for kind, payload := range map[byte][]byte{
		frameCommand: prependCaller("web", lease.AppendCommand(nil, release)),
		frameQuery:   query,
		frameWatch:   toJSON(replica.Watch{WatchKey: replica.WatchKey{ResourceKind: lease.KindLock, Name: "l"}}),
		framePing:    toJSON(ping{ViewVersion: 1, Term: 1}),
		frameTerm:    make([]byte, 8),
		frameUnwatch: nil,
		frameEcho:    []byte("x"),

		frameAwaitClusterUpdate: nil,
	} {
		f.Add(appendFrame(appendFrame(nil, 1, kind, payload), 1, kind, payload))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		self := &clusterview.Self{ClusterName: func() string { return "" }, ID: "me", Name: "n1"}
		s := &Server{
			Peers:        clusterview.NewTable(self, peer.NewRegistry(nil), time.Second),
			Replica:      replica.New(replica.Config{Clock: replica.SystemClock{}, Log: slog.New(slog.DiscardHandler)}),
			RemoveMember: func(context.Context, string) error { return nil },
		}
		hello := peer.Hello{Identity: peer.Identity{NodeID: "follower"}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s.Serve(t.Context(), &scriptedConn{in: bytes.NewReader(in)}, hello)
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; got > uint64(maxFrameSize+1<<20+1024*len(in)) {
			t.Errorf("allocated %d bytes for an input of %d", got, len(in))
		}
	})
}

// scriptedConn reads fixed input, and discards what is written.
type scriptedConn struct {
	net.Conn
	in io.Reader
}

func (c *scriptedConn) Read(b []byte) (int, error)    { return c.in.Read(b) }
func (*scriptedConn) Write(b []byte) (int, error)     { return len(b), nil }
func (*scriptedConn) Close() error                    { return nil }
func (*scriptedConn) SetReadDeadline(time.Time) error { return nil }

// No two responses to a ping make a node panic.
func FuzzHandlePong(f *testing.F) {
	table := clusterview.NewTable(&clusterview.Self{ID: "me"}, peer.NewRegistry(nil), time.Second)
	old, v := publishView(table, 1), publishView(table, 2)
	old.ClusterID, v.ClusterID = "c", "c"
	report := table.BuildLivenessReport(table.SurveyProxies(v), peer.Incarnation{})
	f.Add(toJSON(pong{ViewDelta: toJSON(old.DeltaFrom(nil)), ViewVersion: old.Version}),
		toJSON(pong{ViewDelta: toJSON(v.DeltaFrom(old)), ViewVersion: v.Version, LivenessReport: report}))
	f.Fuzz(func(_ *testing.T, first, second []byte) {
		if bytes.Contains(bytes.ToLower(slices.Concat(first, second)), []byte("dissolved")) {
			return // handling a dissolved cluster needs a data directory
		}
		c := newTestProxy()
		c.cfg.Log, c.cfg.Peers.Self.Alarms = slog.New(slog.DiscardHandler), new(alarm.Set)
		c.handlePong(time.Now(), 0, "leader", first)
		c.handlePong(time.Now(), 0, "leader", second)
	})
}
