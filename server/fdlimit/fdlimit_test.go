package fdlimit

import (
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/peer"
)

func TestAllocate_AnyLimit_KeepsReserve(t *testing.T) {
	for limit := 16; limit < 2*RecommendedLimit; limit++ {
		s := Allocate(limit)
		if s.Clients < 1 || s.Ops < 1 || s.Peers < 1 {
			t.Fatalf("Allocate(%d) = %+v, want at least 1 each for clients, ops and peers", limit, s)
		}
		if left := limit - s.Clients - s.Ops - s.Peers; left < min(Reserved, limit/2) {
			t.Fatalf("limit %d: %d files are left for the sidecar: %+v", limit, left, s)
		}
	}
	full := Budget{Clients: httpapi.MaxConnections, Ops: httpapi.MaxOpsConnections, Peers: peer.DefaultMaxConns}
	if Allocate(RecommendedLimit) != full || Allocate(0) != full {
		t.Errorf("%+v, %+v", Allocate(RecommendedLimit), Allocate(0))
	}
}
