package fdlimit

import (
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/peer"
)

func TestDivide_AnyLimit_LeavesRoom(t *testing.T) {
	for limit := 16; limit < 2*Enough; limit++ {
		s := Divide(limit)
		if s.Clients < 1 || s.Ops < 1 || s.Peers < 1 {
			t.Fatalf("limit %d: somebody gets nothing: %+v", limit, s)
		}
		if left := limit - s.Clients - s.Ops - s.Peers; left < min(Own, limit/2) {
			t.Fatalf("limit %d: %d files are left for the sidecar: %+v", limit, left, s)
		}
	}
	full := Shares{Clients: httpapi.MaxConnections, Ops: httpapi.MaxOpsConnections, Peers: peer.DefaultMaxConns}
	if Divide(Enough) != full || Divide(0) != full {
		t.Errorf("%+v, %+v", Divide(Enough), Divide(0))
	}
}
