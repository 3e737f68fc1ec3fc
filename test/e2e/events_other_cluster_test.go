//go:build e2e

package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestEvents_ResumedInOtherCluster_StartsWithState(t *testing.T) {
	parallel(t)
	old, rebuilt := testcluster.Start(t, 1).Nodes[0], testcluster.Start(t, 1).Nodes[0]
	old.Post("/v1/locks/old", "ttl", "1h").Want(t, 201)
	oldID := old.Events().Await(testenv.Timeout, "state").ID
	ownID := rebuilt.Events().Await(testenv.Timeout, "state").ID
	const locks = 20 // makes the new log longer than the old one
	for i := range locks {
		rebuilt.Post(fmt.Sprint("/v1/locks/new", i), "ttl", "1h").Want(t, 201)
	}
	withoutCluster, _, _ := strings.Cut(ownID, "-")
	for id, want := range map[string]string{ownID: "granted", oldID: "state", withoutCluster: "state"} {
		for _, s := range []*testcluster.Stream{
			rebuilt.Events("after", id),
			rebuilt.OpenStream("GET", "/v1/events", http.Header{"Last-Event-Id": {id}}),
		} {
			first := s.WantOpen().Await(testenv.Timeout, "state", "granted")
			if first.Event != want || want == "state" && len(first.Locks) != locks {
				t.Errorf("after %s: got %s, want %s", id, first, want)
			}
		}
	}
}
