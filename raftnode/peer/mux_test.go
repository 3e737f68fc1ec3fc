package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/test/support/simnet"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// runSimulated runs f with fake time and its own simulated network.
func runSimulated(t *testing.T, f func(*testing.T, *simnet.Net)) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New()
		t.Cleanup(n.Close)
		f(t, n)
	})
}

// openMux returns a Mux on host:5626 with the node ID "id-<host>".
func openMux(t *testing.T, n *simnet.Net, host string, change func(*Config, *Identity)) *Mux {
	t.Helper()
	id := Identity{ClusterID: "c1", NodeID: "id-" + host, Name: host, Address: host + ":5626"}
	cfg := Config{Network: n.Host(host), ListenAddr: ":5626"}
	if change != nil {
		change(&cfg, &id)
	}
	cfg.Identity = func() Identity { return id }
	p, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

// listenRaw returns a plain listener on host:5626.
func listenRaw(t *testing.T, n *simnet.Net, host string) net.Listener {
	t.Helper()
	l, err := n.Host(host).Listen(":5626")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func echo(c net.Conn, _ Hello) { _, _ = io.Copy(c, c) }

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestDial_ByNodeID_UpdatesBothRegistries(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := openMux(t, n, "a", nil), openMux(t, n, "b", nil)
		var from Hello
		b.Handle(KindForward, func(c net.Conn, h Hello) { from = h; echo(c, h) })
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		c, h, err := a.Dial(timeoutContext(t, time.Second), KindForward, "id-b")
		if err != nil {
			t.Fatal(err)
		}
		if h.NodeID != "id-b" || h.Name != "b" {
			t.Fatalf("got hello %+v, want node b", h)
		}
		if _, err := c.Write([]byte("ping")); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 4)
		if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "ping" {
			t.Fatalf("%q %v", buf, err)
		}
		if from.NodeID != "id-a" || from.TargetNodeID != "id-b" || from.ClusterID != "c1" {
			t.Fatalf("handler saw %+v", from)
		}
		if e := b.Registry().Get("id-a").Endpoint; e != (Endpoint{"a:5626", "a"}) {
			t.Fatalf("responder learned %+v", e)
		}
		if e := a.Registry().Get("id-b").Endpoint; e != (Endpoint{"b:5626", "b"}) {
			t.Fatalf("dialer learned %+v", e)
		}
	})
}

// A rejected node retries indefinitely, which must not flood the log.
func TestMux_RejectedNodeRetries_IsLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", func(_ *Config, id *Identity) { id.ClusterID = "c2" })
		b := openMux(t, n, "b", func(c *Config, _ *Identity) {
			c.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		b.Handle(KindForward, echo)
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		for range 10 {
			if _, _, err := a.Dial(timeoutContext(t, time.Second), KindForward, "id-b"); err == nil {
				t.Error("a node of another cluster was accepted")
			}
			time.Sleep(time.Minute)
		}
		a.Close()
		b.Close()
	})
	if lines := strings.Count(log.String(), "\n"); lines != 1 {
		t.Errorf("%d lines:\n%s", lines, &log)
	}
}

func TestMux_ForeignCluster_IsRejectedWithBothIDs(t *testing.T) {
	for _, cluster := range []string{"", "other"} {
		t.Run("caller of cluster "+cluster, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a := openMux(t, n, "a", func(_ *Config, id *Identity) { id.ClusterID = cluster })
				b := openMux(t, n, "b", nil)
				b.Handle(KindForward, func(net.Conn, Hello) { t.Error("an unknown peer was accepted") })
				a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
				_, _, err := a.Dial(timeoutContext(t, time.Second), KindForward, "id-b")
				he, ok := errors.AsType[*HelloError](err)
				if !ok || he.Code != CodeForeignCluster || he.PeerHello.ClusterID != "c1" {
					t.Fatalf("%v", err)
				}
				if !strings.Contains(err.Error(), `"c1"`) || !strings.Contains(err.Error(), fmt.Sprintf("%q", cluster)) {
					t.Fatalf("the rejection does not name both clusters: %v", err)
				}
				if b.Registry().Get("id-a").Address != "" {
					t.Fatal("the address of a rejected peer was recorded")
				}
			})
		})
	}
}

func TestMux_NotBootstrapped_ServesOnlyProbes(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		fresh := func(_ *Config, id *Identity) { id.ClusterID = "" }
		a, b := openMux(t, n, "a", fresh), openMux(t, n, "b", fresh)
		b.Handle(KindRaft, func(net.Conn, Hello) { t.Error("raft before forming") })
		_, h, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
		if err != nil || h.NodeID != "id-b" {
			t.Fatalf("%+v %v", h, err)
		}
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		_, _, err = a.Dial(timeoutContext(t, time.Second), KindRaft, "id-b")
		if he, ok := errors.AsType[*HelloError](err); !ok || he.Code != CodeNotBootstrapped {
			t.Fatalf("%v", err)
		}
	})
}

func TestDial_AddressReusedByOtherNode_IsRejected(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		var failed string
		a := openMux(t, n, "a", func(c *Config, _ *Identity) {
			c.OnDialError = func(id string, err error) { failed = id + ": " + err.Error() }
		})
		b := openMux(t, n, "b", func(_ *Config, id *Identity) { id.NodeID = "another" })
		for _, k := range []ConnKind{KindRaft, KindForward, KindEvents} {
			b.Handle(k, func(net.Conn, Hello) { t.Error("a connection for the old node was accepted by the new one") })
			a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
			_, _, err := a.Dial(timeoutContext(t, time.Second), k, "id-b")
			wrong, ok := errors.AsType[*HelloError](err)
			if !ok || wrong.Code != CodeWrongTargetNode || !strings.Contains(wrong.Message, "id-b") ||
				wrong.PeerHello.NodeID != "another" {
				t.Fatalf("%v", err)
			}
			if failed != "id-b: "+err.Error() {
				t.Fatalf("unexpected failure reported to the owner: %q", failed)
			}
		}
		if _, _, err := a.Dial(timeoutContext(t, time.Second), KindRaft, "id-c"); err == nil ||
			!strings.Contains(err.Error(), "no address") {
			t.Fatalf("%v", err)
		}
	})
}

// The dialer must not trust the responder's decision: it rejects the wrong node even if that node accepts every
// hello.
func TestDial_ResponderHasWrongIdentity_IsRejected(t *testing.T) {
	for name, wrong := range map[string]Identity{
		"node":    {NodeID: "another", ClusterID: "c1"},
		"cluster": {NodeID: "id-b", ClusterID: "c2"},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a := openMux(t, n, "a", nil)
				l := listenRaw(t, n, "b")
				go func() {
					c, err := l.Accept()
					if err == nil {
						var h Hello
						_ = readFrame(c, &h)
						_ = writeFrame(c, helloResponse{OK: true, Hello: Hello{Identity: wrong}})
					}
				}()
				a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
				if _, _, err := a.Dial(timeoutContext(t, time.Second), KindRaft, "id-b"); err == nil {
					t.Fatal("accepted")
				}
			})
		})
	}
}

func TestMux_MalformedHello_RespondsAndCloses(t *testing.T) {
	frame := func(size uint32, body string) string {
		return string(binary.BigEndian.AppendUint32(nil, size)) + body
	}
	for name, bytesSent := range map[string]string{
		"http":          "GET / HTTP/1.1\r\n\r\n",
		"oversize":      frame(MaxHelloBytes+1, "{}"),
		"not JSON":      frame(4, "\x00\xff{]"),
		"wrong types":   frame(12, `{"kind": 17}`),
		"empty":         frame(0, ""),
		"other version": frame(33, `{"version":99,"kind":"probe"    }`),
		"no kind":       frame(13, `{"version":1}`),
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				b := openMux(t, n, "b", nil)
				for _, k := range []ConnKind{KindRaft, KindForward, KindEvents, KindProbe} {
					b.Handle(k, func(net.Conn, Hello) { t.Error("got in") })
				}
				c, err := n.Host("a").Dial(t.Context(), "b:5626")
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := c.Write([]byte(bytesSent)); err != nil {
					t.Fatal(err)
				}
				var a helloResponse
				if err := readFrame(c, &a); err != nil || a.OK || a.Code == "" || a.Message == "" {
					t.Fatalf("%+v %v", a, err)
				}
				if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
					t.Fatalf("left open: %v", err)
				}
			})
		})
	}
}

func TestMux_StalledHello_ClosesAtDeadline(t *testing.T) {
	for name, sent := range map[string][]byte{"silent": nil, "half": {0, 0, 1, 0, '{'}} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				openMux(t, n, "b", nil)
				c, err := n.Host("a").Dial(t.Context(), "b:5626")
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := c.Write(sent); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				if _, err := c.Read(make([]byte, 1)); err == nil || time.Since(start) != HelloTimeout {
					t.Fatalf("after %v: %v", time.Since(start), err)
				}
			})
		})
	}
}

func TestDial_UnresponsivePeer_TimesOut(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", nil)
		l := listenRaw(t, n, "b")
		go func() { _, _ = l.Accept() }()
		start := time.Now()
		_, _, err := a.DialAddr(timeoutContext(t, 300*time.Millisecond), KindProbe, "b:5626")
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 300*time.Millisecond {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestMux_IdleCallers_DoNotExhaustConnections(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", nil)
		alarms := new(alarm.Set)
		b := openMux(t, n, "b", func(c *Config, _ *Identity) { c.MaxConns, c.MaxPendingHellos, c.Alarms = 4, 2, alarms })
		b.Handle(KindProbe, echo)
		probe := func() error {
			_, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
			return err
		}
		for range 2 {
			if _, err := n.Host("x").Dial(t.Context(), "b:5626"); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if probe() == nil {
			t.Fatal("a third hello was started, exceeding the limit")
		}
		time.Sleep(HelloTimeout)
		synctest.Wait()
		for i := range 4 {
			if err := probe(); err != nil {
				t.Fatalf("connection %d after the unknown peers' deadline: %v", i, err)
			}
		}
		if probe() == nil {
			t.Fatal("the cap on connections does not hold")
		}
		if got := alarms.Active(); !alarm.Contains(got, alarm.PeerPortOverloaded) {
			t.Errorf("got alarms %v after a rejected connection", got)
		}
		time.Sleep(alarm.RecurrenceWindow)
		if got := alarms.Active(); got != nil {
			t.Errorf("got alarms %v after the rejections have stopped", got)
		}
	})
}

func TestMux_Close_ClosesConnectionsAndWaitsForHandlers(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := openMux(t, n, "a", nil), openMux(t, n, "b", nil)
		ended := false
		b.Handle(KindProbe, func(c net.Conn, h Hello) {
			echo(c, h)
			time.Sleep(time.Second)
			ended = true
		})
		c, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
		if err != nil {
			t.Fatal(err)
		}
		b.Close()
		if !ended {
			t.Fatal("Close did not wait for the handler")
		}
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Fatal("connection outlived the port")
		}
		a.Close()
		if _, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626"); err == nil {
			t.Fatal("dialed from a closed port")
		}
	})
}

func TestMux_WorksOverTCP(t *testing.T) {
	open := func(id string) *Mux {
		p, err := Listen(Config{ListenAddr: "127.0.0.1:0", RTTAllowance: testenv.Timeout,
			Identity: func() Identity { return Identity{ClusterID: "c", NodeID: id} }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	a, b := open("a"), open("b")
	b.Handle(KindForward, echo)
	a.Registry().SetEndpoint("b", Endpoint{Address: b.Addr().String()})
	c, _, err := a.Dial(timeoutContext(t, testenv.Timeout), KindForward, "b")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("over tcp")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 8)
	if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "over tcp" {
		t.Fatalf("%q %v", buf, err)
	}
	b.Close()
	if _, err := c.Read(buf); err == nil {
		t.Fatal("open after Close")
	}
	if _, _, err := a.Dial(timeoutContext(t, testenv.Timeout), KindForward, "b"); err == nil {
		t.Fatal("dialed a closed port")
	}
}

func TestRegistry_SetEndpointAndRemove(t *testing.T) {
	b := NewRegistry(map[string]PersistedPeer{"a": {Endpoint: Endpoint{"h:1", "na"}}})
	if b.SetEndpoint("a", Endpoint{"h:1", "na"}) || b.SetEndpoint("a", Endpoint{}) || b.SetEndpoint("", Endpoint{"h:2", ""}) ||
		b.SetEndpoint("x", Endpoint{"", "nx"}) {
		t.Fatal("SetEndpoint reported a change although nothing changed")
	}
	if !b.SetEndpoint("a", Endpoint{Address: "h:2"}) {
		t.Fatal("a new address was not learned")
	}
	if e := b.Get("a").Endpoint; e != (Endpoint{"h:2", "na"}) {
		t.Fatalf("%+v", e)
	}
	for i := range MaxRegistrySize + 10 {
		b.SetEndpoint(fmt.Sprint(i), Endpoint{Address: "h:3"})
	}
	if len(b.All()) != MaxRegistrySize {
		t.Fatalf("%d entries", len(b.All()))
	}
	if !b.SetEndpoint("a", Endpoint{Address: "h:4"}) {
		t.Fatal("a full book must still update those in it")
	}
	b.Remove("a")
	if b.Get("a").Address != "" {
		t.Fatal("not forgotten")
	}
}

func FuzzReadFrame(f *testing.F) {
	var buf bytes.Buffer
	if err := writeFrame(&buf, Identity{ClusterID: "c", NodeID: "n"}.newHello(KindRaft, "t")); err != nil {
		f.Fatal(err)
	}
	f.Add(buf.Bytes())
	f.Add([]byte{0, 0, 16, 1})
	f.Fuzz(func(t *testing.T, in []byte) {
		var h Hello
		r := bytes.NewReader(in)
		if readFrame(r, &h) == nil && len(in)-r.Len() > MaxHelloBytes+4 {
			t.Fatal("read beyond the limit")
		}
	})
}

func TestListenNetwork_IPv4Wildcard_IsIPv4Only(t *testing.T) {
	for addr, want := range map[string]string{"0.0.0.0:5626": "tcp4", "127.0.0.1:5626": "tcp4", ":5626": "tcp",
		"[::]:5626": "tcp", "[::1]:5626": "tcp"} {
		if got := ListenNetworkType(addr); got != want {
			t.Errorf("%s is listened at on %s, want %s", addr, got, want)
		}
	}
}

func TestHandshake_BothSides_RecordItsStart(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := openMux(t, n, "a", nil), openMux(t, n, "b", nil)
		got := make(chan Hello, 1)
		b.Handle(KindForward, func(_ net.Conn, h Hello) { got <- h })
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		start := time.Now()
		c, h, err := a.Dial(timeoutContext(t, time.Second), KindForward, "id-b")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, h := range []Hello{h, <-got} {
			if h.HandshakeStartedAt.Before(start) {
				t.Errorf("the handshake with %s started at %v, before the dial at %v", h.Name, h.HandshakeStartedAt, start)
			}
		}
	})
}
