package peer

import (
	"strings"
	"testing"
)

// The error mentions the recovery no matter which side dials. Nodes of unrelated clusters are advised to correct
// their addresses instead.
func TestHello_ReplacedCluster_ErrorMentionsRecovery(t *testing.T) {
	old := Identity{ClusterID: "cluster-a", NodeID: "n_old", Name: "web-1"}
	now := Identity{ClusterID: "cluster-c", NodeID: "n_now", Name: "web-0", ReplacedClusterIDs: []string{"cluster-b", "cluster-a"}}
	other := Identity{ClusterID: "cluster-z", NodeID: "n_other", Name: "db-0"}
	for what, pair := range map[string][2]Identity{"old node dials": {now, old}, "new node dials": {old, now}} {
		code, message := validateHello(pair[0], pair[1].newHello(KindRaft, pair[0].NodeID))
		if code != CodeForeignCluster {
			t.Fatalf("%s: %q %s", what, code, message)
		}
		checkReplaced(t, what, message)
		p := &Mux{}
		err := p.verifyHelloResponse(nil, pair[1], KindRaft, "10.0.0.1:5626", pair[0].NodeID,
			helloResponse{OK: true, Hello: pair[0].newHello(KindRaft, pair[0].NodeID)})
		if err == nil {
			t.Fatalf("%s: the response was accepted, want an error", what)
		}
		checkReplaced(t, what, err.Error())
	}
	code, message := validateHello(now, other.newHello(KindRaft, now.NodeID))
	if code != CodeForeignCluster || strings.Contains(message, "recovery") ||
		!strings.Contains(message, "correct --join") || !strings.Contains(message, "cluster-z") {
		t.Errorf("unknown peer: got %q, %s", code, message)
	}
}

func checkReplaced(t *testing.T, what, message string) {
	t.Helper()
	moved := strings.Index(message, "move the data directory of node n_old")
	old, now := strings.Index(message, "n_old"), strings.Index(message, "n_now")
	if !strings.Contains(message, `"cluster-a"`) ||
		!strings.Contains(message, `was replaced by recovery as "cluster-c"`) || moved < 0 || old < 0 || now < old {
		t.Errorf("%s: %s", what, message)
	}
}
