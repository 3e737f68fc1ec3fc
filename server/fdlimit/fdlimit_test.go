package fdlimit

import (
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/raftnode/peer"
)

func TestAllocate_AnyLimit_KeepsReserve(t *testing.T) {
	for limit := 16; limit < 2*RecommendedLimit; limit++ {
		s := AllocateBudget(limit)
		if s.ClientConns < 1 || s.OpsConns < 1 || s.PeerConns < 1 {
			t.Fatalf("Allocate(%d) = %+v, want at least 1 each for clients, ops and peers", limit, s)
		}
		if left := limit - s.ClientConns - s.OpsConns - s.PeerConns - 2*s.QueuedPerListener(2); left < min(ReservedFDs, limit/2) {
			t.Fatalf("limit %d: %d files are left for the sidecar: %+v", limit, left, s)
		}
	}
	full := Budget{ClientConns: httpapi.MaxConnections, OpsConns: httpapi.MaxOpsConnections, PeerConns: peer.DefaultMaxConns}
	full.QueuedConns = 2880 // enough for both loopback addresses
	if AllocateBudget(RecommendedLimit) != full || AllocateBudget(0) != full {
		t.Errorf("%+v, %+v", AllocateBudget(RecommendedLimit), AllocateBudget(0))
	}
}
