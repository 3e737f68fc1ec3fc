package events

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/sidelock/sidelock/lease"
)

// ID is the position of an event in the cluster's history. It consists of the log index of the event's entry and the
// event's 1-based ordinal within that entry, and is the same on every node. Ordinal 0 denotes the position before all
// events at that index.
type ID struct {
	Index   uint64
	Ordinal uint32
}

// String returns "index.ordinal".
func (id ID) String() string { return fmt.Sprintf("%d.%d", id.Index, id.Ordinal) }

// Before reports whether id comes before other.
func (id ID) Before(other ID) bool {
	return id.Index < other.Index || id.Index == other.Index && id.Ordinal < other.Ordinal
}

// PublicID is an [ID] as clients see it. From [lease.Level2] on, it also names the cluster, because the same position
// means something else in every cluster's log.
type PublicID struct {
	ID
	ClusterTag string // empty below that level, because older nodes reject it
}

// clusterTag returns the first eight characters of a cluster's ID, which have at least 32 random bits. The web UI
// derives the tag in the same way.
func clusterTag(clusterID string) string { return clusterID[:min(8, len(clusterID))] }

// String returns "index.ordinal-tag", or "index.ordinal" if there is no tag.
func (id PublicID) String() string {
	if id.ClusterTag == "" {
		return id.ID.String()
	}
	return id.ID.String() + "-" + id.ClusterTag
}

var publicIDPattern = regexp.MustCompile(`^([0-9]+)\.([0-9]+)(?:-([0-9A-Za-z]{8}))?$`)

// ParsePublicID parses an ID. It accepts only the canonical form that String returns.
func ParsePublicID(s string) (PublicID, bool) {
	parts := publicIDPattern.FindStringSubmatch(s)
	if parts == nil {
		return PublicID{}, false
	}
	index, err1 := strconv.ParseUint(parts[1], 10, 64)
	ordinal, err2 := strconv.ParseUint(parts[2], 10, 32)
	id := PublicID{ID{index, uint32(ordinal)}, parts[3]}
	return id, err1 == nil && err2 == nil && id.String() == s
}

// NamesOtherCluster reports whether id is known to come from another cluster than the given one.
func (id PublicID) NamesOtherCluster(clusterID string) bool {
	return id.ClusterTag != "" && id.ClusterTag != clusterTag(clusterID)
}

// IsResumableIn reports whether a cluster may treat id as a position in its own log. An ID without a tag could come from
// any cluster, so it counts only at the level that has no other IDs. level is 0 if it is unknown.
func (id PublicID) IsResumableIn(clusterID string, level lease.FeatureLevel) bool {
	if id.ClusterTag == "" {
		return level != 0 && level < lease.Level2
	}
	return !id.NamesOtherCluster(clusterID)
}
