package clusterview

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestViewDelta_RandomViews_RoundTrip(t *testing.T) {
	rng := testenv.Rand(t)
	var base *ClusterView
	for term := range uint64(200) {
		next := ClusterView{Term: term, Nodes: []*Node{{ID: "leader", Role: Voter}}}
		for id := range 12 {
			if rng.IntN(4) > 0 {
				next.Nodes = append(next.Nodes, &Node{ID: fmt.Sprint(id), Role: Proxy, Zone: fmt.Sprint(rng.IntN(2))})
			}
		}
		want := sealedView(next)
		baseBefore, _ := json.Marshal(base)
		encoded, _ := json.Marshal(want.DeltaFrom(base))
		var delta ViewDelta
		if err := json.Unmarshal(encoded, &delta); err != nil {
			t.Fatal(err)
		}
		got := delta.Apply(base)
		if baseAfter, _ := json.Marshal(base); !reflect.DeepEqual(got, want) || string(baseAfter) != string(baseBefore) {
			t.Fatalf("applying %s to %s gave %+v and left the base as %s", encoded, baseBefore, got, baseAfter)
		}
		base = got
	}
}

// A leader of an earlier release computes its deltas from a copy of the base that has no fingerprints.
func TestViewDelta_LeaderDoesNotListSecrets_ForgetsThem(t *testing.T) {
	node := Node{ID: "a"}
	node.SecretFingerprints = []string{"0a1b2c3d"}
	base := sealedView(ClusterView{Term: 1, ListsSecrets: true, Nodes: []*Node{&node}})
	for _, lists := range []bool{false, true} {
		delta := ViewDelta{BaseVersion: base.Version, ClusterView: ClusterView{Term: 2, ListsSecrets: lists}}
		if got := delta.Apply(base).Get("a").SecretFingerprints; (got != nil) != lists {
			t.Errorf("ListsSecrets is %v, and the fingerprints are %v", lists, got)
		}
	}
}

func TestViewDelta_WrongBaseOrMalformed_IsRejected(t *testing.T) {
	first, second := sealedView(ClusterView{Term: 1}), sealedView(ClusterView{Term: 2})
	for name, got := range map[string]*ClusterView{
		"another base":   second.DeltaFrom(first).Apply(second),
		"no base":        second.DeltaFrom(first).Apply(nil),
		"null node":      (&ViewDelta{ClusterView: ClusterView{Nodes: []*Node{nil}}}).Apply(nil),
		"unsorted nodes": (&ViewDelta{ClusterView: ClusterView{Nodes: []*Node{{ID: "b"}, {ID: "a"}}}}).Apply(nil),
	} {
		if got != nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
