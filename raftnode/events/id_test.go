package events

import (
	"slices"
	"testing"

	"github.com/sidelock/sidelock/lease"
)

const testClusterID = "3f2a9c1e-77b0-8c41-9d2e-5a6b7c8d9e0f"

func TestParsePublicID_NonCanonicalForms_AreRejected(t *testing.T) {
	for _, s := range []string{"0.0", "913.1", "18446744073709551615.4294967295", "913.1-3f2a9c1e", "913.1-SJLKI4EX"} {
		if id, ok := ParsePublicID(s); !ok || id.String() != s {
			t.Errorf("%s: %v %v", s, id, ok)
		}
	}
	for _, s := range []string{"", "5", ".", "5.", ".5", "05.1", "5.01", "-1.1", "+1.1", "5.1.1", "5.4294967296",
		"18446744073709551616.0", " 5.1", "5.1-", "5.1-3f2a9c1", "5.1-3f2a9c1e7", "5.1-3f2a9c1e\n", "05.1-3f2a9c1e"} {
		if id, ok := ParsePublicID(s); ok {
			t.Errorf("%q was read as %v", s, id)
		}
	}
}

func TestPublicID_IsResumableOnlyInItsCluster(t *testing.T) {
	for _, c := range []struct {
		tag, cluster string
		want         [3]bool // by feature level
	}{
		{"", testClusterID, [3]bool{false, true, false}},
		{"3f2a9c1e", testClusterID, [3]bool{true, true, true}}, // the node may not know yet that the level has risen
		{"3f2a9c1f", testClusterID, [3]bool{}},
		{"3f2a9c1e", "", [3]bool{}},
	} {
		for level, want := range c.want {
			if got := (PublicID{ClusterTag: c.tag}).IsResumableIn(c.cluster, lease.FeatureLevel(level)); got != want {
				t.Errorf("tag %q in cluster %q at level %d: got %v", c.tag, c.cluster, level, got)
			}
		}
	}
}

// The IDs depend on the log alone, and not on when a subscriber reads them.
func TestSubscription_LevelRises_LaterEventsNameCluster(t *testing.T) {
	var f Feed
	s := f.Subscribe(&fakeReplica{}, &ID{}, Filter{})
	for i, level := range []lease.FeatureLevel{1, 2, 2, 3} {
		f.SetFeatureLevel(uint64(i+1), level)
		f.Add(uint64(i+1), []lease.Event{grantedEvent("a")})
	}
	d, err := s.Next(t.Context())
	var got []string
	for _, e := range d.Events {
		got = append(got, s.PublicID(e.ID).String())
	}
	if want := []string{"1.1", "2.1", "3.1-3f2a9c1e", "4.1-3f2a9c1e"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}

	f.SetFeatureLevel(0, 0) // the node has become a proxy, and may join a cluster at a lower level
	f.SetFeatureLevel(9, 1)
	if id := s.PublicID(ID{10, 1}); id.ClusterTag != "" {
		t.Errorf("got %v at level 1", id)
	}
}
