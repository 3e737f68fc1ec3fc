package peer

import (
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// This tests rollback detection using only the remembered state of a node: which hellos may follow an earlier one,
// and which may not.
func TestVerifyIncarnation_ProgressGoesBackward_IsRejected(t *testing.T) {
	was := Incarnation{InstanceID: "first", BootCount: 3, Term: 7, LastIndex: 50, CommitIndex: 40}
	for name, c := range map[string]struct {
		now  Incarnation
		want RejectionCode
	}{
		"the same process":                      {Incarnation{InstanceID: "first", BootCount: 3, Term: 7, LastIndex: 50, CommitIndex: 40}, ""},
		"a hello of it that overtook another":   {Incarnation{InstanceID: "first", BootCount: 3, Term: 6, LastIndex: 30, CommitIndex: 20}, ""},
		"started again":                         {Incarnation{InstanceID: "second", BootCount: 4, Term: 7, LastIndex: 50, CommitIndex: 40}, ""},
		"without what was never committed":      {Incarnation{InstanceID: "second", BootCount: 4, Term: 7, LastIndex: 40, CommitIndex: 35}, ""},
		"an earlier start":                      {Incarnation{InstanceID: "second", BootCount: 2, Term: 7, LastIndex: 50, CommitIndex: 40}, CodeProcessSuperseded},
		"another process of the same start":     {Incarnation{InstanceID: "second", BootCount: 3, Term: 7, LastIndex: 50, CommitIndex: 40}, CodeProcessSuperseded},
		"a term that it has forgotten":          {Incarnation{InstanceID: "second", BootCount: 4, Term: 6, LastIndex: 50, CommitIndex: 40}, CodeDataRolledBack},
		"an acknowledged entry that is missing": {Incarnation{InstanceID: "second", BootCount: 4, Term: 7, LastIndex: 39, CommitIndex: 39}, CodeDataRolledBack},
	} {
		t.Run(name, func(t *testing.T) {
			l := NewRegistry(nil)
			hello := func(life Incarnation) Hello {
				return Hello{Identity: Identity{NodeID: "n", Name: "web-0", Incarnation: life}}
			}
			if code, reason := l.verifyIncarnation(hello(was)); code != "" {
				t.Fatalf("%s: %s", code, reason)
			}
			if code, reason := l.verifyIncarnation(hello(c.now)); code != c.want {
				t.Errorf("%s (%s), want %q", code, reason, c.want)
			}
			if c.want != CodeDataRolledBack {
				return
			}
			// The process stays rejected even after it has caught up, because it has forgotten a vote or a log entry.
			c.now.Term, c.now.LastIndex = 99, 999
			if code, _ := l.verifyIncarnation(hello(c.now)); code != CodeDataRolledBack {
				t.Errorf("after catching up: got code %q, want %q", code, CodeDataRolledBack)
			}
		})
	}
}

// Of two live processes with the same identity, the second is rejected both by a node that is connected to the first
// and by one that knows from the leader that it is alive.
func TestVerifyIncarnation_DuplicateLiveProcess_IsRejected(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		first := Hello{Identity: Identity{NodeID: "n", Incarnation: Incarnation{InstanceID: "first", BootCount: 1}}}
		second := Hello{Identity: Identity{NodeID: "n", Incarnation: Incarnation{InstanceID: "second", BootCount: 2}}}

		direct := NewRegistry(nil)
		direct.verifyIncarnation(first)
		_, done := direct.trackConn(near, first)
		if code, _ := direct.verifyIncarnation(second); code != CodeDuplicateNode {
			t.Errorf("duplicate of a directly connected node: got %q, want CodeDuplicateNode", code)
		}
		time.Sleep(2 * liveness.UnreachableTimeout)
		if code, _ := direct.verifyIncarnation(second); code != "" {
			t.Errorf("the second process was rejected with %q after the first one went silent", code)
		}
		done()

		viaLeader := NewRegistry(nil)
		viaLeader.verifyIncarnation(first)
		viaLeader.SetConnectedToLeader("n")
		if code, _ := viaLeader.verifyIncarnation(second); code != CodeDuplicateNode {
			t.Errorf("duplicate of a node connected to others: got %q, want CodeDuplicateNode", code)
		}
	})
}

// The leader's last report may still list a node's previous process, so a quick restart looks like a duplicate. The
// rejection must end once the report is out of date.
func TestVerifyIncarnation_QuickRestart_IsRejectedOnlyBriefly(t *testing.T) {
	runSimulated(t, func(t *testing.T, _ *simnet.Net) {
		stopped := Hello{Identity: Identity{NodeID: "n", Incarnation: Incarnation{InstanceID: "first", BootCount: 1}}}
		restarted := Hello{Identity: Identity{NodeID: "n", Incarnation: Incarnation{InstanceID: "second", BootCount: 2}}}
		reg := NewRegistry(nil)
		reg.verifyIncarnation(stopped)
		reg.SetConnectedToLeader("n")

		if code, _ := reg.verifyIncarnation(restarted); code != CodeDuplicateNode {
			t.Errorf("got code %q, want %q", code, CodeDuplicateNode)
		}
		time.Sleep(liveness.ContactTTL)
		if code, _ := reg.verifyIncarnation(restarted); code != "" {
			t.Errorf("the restarted node is still rejected with %q", code)
		}
	})
}

// Any caller gets a response to a probe, but the identity that it claims must not change the address of a node that
// is alive elsewhere.
func TestProbe_FromDuplicateNode_KeepsOriginalAddress(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		alive := func(instance string, boot uint64) func(*Config, *Identity) {
			return func(_ *Config, id *Identity) {
				id.NodeID, id.Incarnation = "id-a", Incarnation{InstanceID: instance, BootCount: boot}
			}
		}
		b := openMux(t, n, "b", nil)
		openMux(t, n, "a", alive("first", 1))
		duplicate := openMux(t, n, "c", alive("second", 2))
		b.Registry().SetEndpoint("id-a", Endpoint{Address: "a:5626", Name: "a"})
		conn, _, err := duplicate.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if e := b.Registry().Get("id-a"); e.Address != "a:5626" {
			t.Errorf("the address of the original node changed to %s", e.Address)
		}
	})
}

// If the progress of another process were attributed to the reported one, that process would stop on the next hello.
func TestRecordIncarnation_NewProcessIsBehind_DoesNotInheritProgress(t *testing.T) {
	copied := Incarnation{InstanceID: "copy", BootCount: 2, Term: 7, LastIndex: 50, CommitIndex: 50}
	for _, reported := range []Incarnation{
		{InstanceID: "original", BootCount: 3, Term: 6, LastIndex: 60, CommitIndex: 60},
		{InstanceID: "original", BootCount: 3, Term: 8, LastIndex: 40, CommitIndex: 40},
	} {
		reg := NewRegistry(map[string]PersistedPeer{"a": {Incarnation: copied}})
		reg.RecordIncarnation("a", reported)
		if got := reg.Get("a").Incarnation; got != copied {
			t.Errorf("after a report of %+v: got %+v, want %+v", reported, got, copied)
		}
	}
}

func TestVerifyNodeNotCopied_OldProcessStaysAlive_ReportsDuplicateAfterTimeout(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		b := openMux(t, n, "b", nil)
		b.Registry().RecordIncarnation("id-a", Incarnation{InstanceID: "first", BootCount: 1})
		second := Hello{Identity: Identity{NodeID: "id-a", Incarnation: Incarnation{InstanceID: "second", BootCount: 2}}}
		for _, want := range []RejectionCode{CodeUnavailable, CodeDuplicateNode} {
			b.Registry().SetConnectedToLeader("id-a")
			if code, _ := b.verifyNodeNotCopied(second, ""); code != want {
				t.Errorf("got code %q, want %q", code, want)
			}
			time.Sleep(liveness.DisconnectTimeout)
		}
	})
}

// Raft keeps idle connections. Over those, a process that was only cut off could vote alongside the copy that replaced it.
func TestRecordIncarnation_NewProcess_ClosesConnectionsOfOldProcess(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", func(_ *Config, id *Identity) { id.Incarnation = Incarnation{InstanceID: "first", BootCount: 1} })
		b := openMux(t, n, "b", nil)
		a.Handle(KindRaft, echo)
		b.Handle(KindRaft, echo)
		conns := map[string]net.Conn{}
		for to, from := range map[string]*Mux{"a": b, "b": a} {
			from.Registry().SetEndpoint("id-"+to, Endpoint{Address: to + ":5626"})
			conn, _, err := from.Dial(timeoutContext(t, time.Second), KindRaft, "id-"+to)
			if err != nil {
				t.Fatal(err)
			}
			conns[to] = conn
		}
		b.Registry().RecordIncarnation("id-a", Incarnation{InstanceID: "second", BootCount: 2})
		time.Sleep(time.Second)
		for to, conn := range conns {
			_, _ = conn.Write([]byte{1})
			if _, err := conn.Read(make([]byte, 1)); err == nil {
				t.Errorf("the connection to %s still works", to)
			}
		}
	})
}

// A copy and the original have the same boot count if each was started once after the copy was made.
func TestRecordIncarnation_CopyWithSameBootCount_DoesNotStopOriginal(t *testing.T) {
	original := Identity{NodeID: "a", Incarnation: Incarnation{InstanceID: "original", BootCount: 2, Term: 3, LastIndex: 10}}
	reg := NewRegistry(nil)
	reg.RecordIncarnation("a", original.Incarnation)
	reg.RecordIncarnation("a", Incarnation{InstanceID: "copy", BootCount: 2, Term: 4, LastIndex: 20, CommitIndex: 20})
	if reason := detectRollback(original, Hello{TargetNodeID: "a", LastSeenReceiverIncarnation: reg.Get("a").Incarnation}); reason != "" {
		t.Error(reason)
	}
}

// After a restart, a hello of the previous process may still be waiting to be read. It has a lower boot count.
func TestVerifyNodeNotCopied_OtherProcessResponds_RaisesAlarmUnlessRestarted(t *testing.T) {
	for bootCount, want := range map[uint64]bool{1: false, 2: true, 3: true} {
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			a := openMux(t, n, "a", func(_ *Config, id *Identity) { id.Incarnation = Incarnation{InstanceID: "running", BootCount: 2} })
			b := openMux(t, n, "b", func(c *Config, _ *Identity) { c.Alarms = new(alarm.Set) })
			b.Registry().SetEndpoint("id-a", Endpoint{Address: "a:5626"})
			h := a.cfg.Identity().newHello(KindProbe, "")
			h.Incarnation = Incarnation{InstanceID: "other", BootCount: bootCount}
			code, _ := b.verifyNodeNotCopied(h, "")
			if got := alarm.Contains(b.cfg.Alarms.Active(), alarm.HistoryConflict); got != want || code != CodeDuplicateNode {
				t.Errorf("boot %d: got code %q and alarm %v, want alarm %v", bootCount, code, got, want)
			}
		})
	}
}
