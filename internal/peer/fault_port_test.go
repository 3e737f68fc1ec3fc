package peer

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// A probe is answered by any group, so it must not hide that the peer refuses all else.
func TestPortFault_ProbeSucceedsAfterRefusal_KeepsRefusal(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		a := openPort(t, n, "a", nil)
		b := openPort(t, n, "b", func(_ *Config, id *Identity) { id.ClusterID = "c2" })
		a.Book().Learn("id-b", Entry{Address: "b:5626"})
		if _, _, err := a.Dial(within(t, time.Second), KindRaft, "id-b"); err == nil {
			t.Fatal("a node of another cluster was accepted")
		}
		probe := func() {
			t.Helper()
			c, _, err := a.DialAddr(within(t, time.Second), KindProbe, "b:5626")
			if err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
		probe()
		if f := a.Fault("b:5626"); f.Refusal == "" || !f.OtherGroup {
			t.Errorf("after a probe: %+v", f)
		}
		b.Close()
		if _, _, err := a.DialAddr(within(t, time.Second), KindProbe, "b:5626"); err == nil {
			t.Fatal("a closed port answers")
		}
		if f := a.Fault("b:5626"); f != (Fault{}) {
			t.Errorf("after its end: %+v", f)
		}
	})
}
