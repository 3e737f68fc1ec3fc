package membership

import (
	"net"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/raftnode/membership/probe"
)

func TestProbeHistory_HostNameDoesNotResolve_IsNoAddress(t *testing.T) {
	var h probeHistory
	unresolved := &net.DNSError{Name: "web", IsNotFound: true}
	for i, step := range []struct {
		err  error
		want bool
	}{{unresolved, false}, {syscall.ECONNREFUSED, true}, {unresolved, true}} {
		if h.record(probe.Result{Err: &net.OpError{Op: "dial", Err: step.err}}, false); h.hadAddress != step.want {
			t.Errorf("after probe %d, hadAddress is %t", i, h.hadAddress)
		}
	}
}
