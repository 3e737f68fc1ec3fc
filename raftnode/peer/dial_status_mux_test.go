package peer

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// A node of any cluster responds to probes, so a successful probe must not hide that the peer rejects everything
// else.
func TestDialStatus_ProbeSucceedsAfterRejection_KeepsRejection(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", nil)
		b := openMux(t, n, "b", func(_ *Config, id *Identity) { id.ClusterID = "c2" })
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		if _, _, err := a.Dial(timeoutContext(t, time.Second), KindRaft, "id-b"); err == nil {
			t.Fatal("a node of another cluster was accepted")
		}
		probe := func() {
			t.Helper()
			c, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
			if err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
		probe()
		if f := a.DialStatus("b:5626"); f.RejectionMessage == "" || !f.InOtherCluster {
			t.Errorf("after a probe: %+v", f)
		}
		b.Close()
		if _, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626"); err == nil {
			t.Fatal("dialing a closed port succeeded")
		}
		if f := a.DialStatus("b:5626"); f != (DialStatus{}) {
			t.Errorf("after its end: %+v", f)
		}
	})
}
