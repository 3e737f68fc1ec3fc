package bootstrap

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// A Promise is a node's durable vote for the list of initial members. The cluster is created once every node on the
// list has made the same promise.
type Promise struct {
	NodeIDs      []string `json:"node_ids"`      // node IDs, sorted and unique
	Voters       int      `json:"voters"`        // number of voters; they are the first nodes in the list
	FeatureLevel uint32   `json:"feature_level"` // initial feature level, which all listed nodes support
}

func (p Promise) Equal(q Promise) bool {
	return p.Voters == q.Voters && p.FeatureLevel == q.FeatureLevel && slices.Equal(p.NodeIDs, q.NodeIDs)
}

func (p Promise) HasNode(id string) bool { return slices.Contains(p.NodeIDs, id) }

// Validate returns an error if p is malformed: the number of nodes or voters is out of range, or the node IDs are
// not nonempty, sorted and unique.
func (p Promise) Validate() error {
	if n := len(p.NodeIDs); n == 0 || n > MaxInitialMembers || p.Voters < 1 || p.Voters > n {
		return fmt.Errorf("invalid promise: %d voters out of %d nodes", p.Voters, n)
	}
	for i, id := range p.NodeIDs {
		if id == "" || (i > 0 && p.NodeIDs[i-1] >= id) {
			return fmt.Errorf("invalid promise: node ID %.40q is empty, duplicated or out of order", id)
		}
	}
	return nil
}

// ClusterID derives the cluster's UUID (version 8, RFC 9562) from the list. The IDs are length-prefixed so that
// different lists never produce the same hash input.
func (p Promise) ClusterID() string {
	b := binary.AppendUvarint([]byte("sidelock cluster v1\n"), uint64(p.Voters))
	for _, id := range p.NodeIDs {
		b = append(binary.AppendUvarint(b, uint64(len(id))), id...)
	}
	s := sha256.Sum256(b)
	s[6] = s[6]&0x0f | 0x80
	s[8] = s[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", s[0:4], s[4:6], s[6:8], s[8:10], s[10:16])
}

// memberEndpoints returns the entries of known that belong to the nodes on the promised list.
func (p Promise) memberEndpoints(known map[string]peer.Endpoint) map[string]peer.Endpoint {
	listed := map[string]peer.Endpoint{}
	for _, id := range p.NodeIDs {
		if l, ok := known[id]; ok {
			listed[id] = l
		}
	}
	return listed
}

// promiseForLowestIDs builds the promise that this node proposes. It lists the nodes with the lowest IDs, up to size of
// them, and skips nodes that may only join an existing cluster. The feature level is the highest that all listed
// nodes support.
func promiseForLowestIDs(nodes map[string]Status, size, voters int) Promise {
	p := Promise{Voters: min(voters, size), FeatureLevel: math.MaxUint32}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].JoinOnly && len(p.NodeIDs) < size {
			p.NodeIDs = append(p.NodeIDs, id)
			p.FeatureLevel = min(p.FeatureLevel, nodes[id].FeatureLevel)
		}
	}
	return p
}

// ConflictError reports that this node has promised one member list, while another node has promised a different
// list or belongs to a different cluster. An operator must resolve the conflict.
type ConflictError struct {
	LocalPromise   Promise
	PeerCommitment string // description of the other node's promise or cluster
	PeerID         string // ID of the other node
	Address        string
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf(
		"this node promised to bootstrap a cluster of %s (cluster %s), but %s at %s %s. To fix: decide which cluster "+
			"to keep; on each node outside it, stop sidelock, move the data directory away and restart. "+
			peer.QuorumCheckAdvice,
		formatPromise(e.LocalPromise), e.LocalPromise.ClusterID(), e.PeerID, e.Address, e.PeerCommitment)
}

// LostPromiseError reports that a cluster was bootstrapped with this node as a member, but the promise that this node
// made is missing from its data directory.
type LostPromiseError struct {
	ID        string
	ClusterID string
	Address   string
}

func (e *LostPromiseError) Error() string {
	return fmt.Sprintf(
		"cluster %s (seen at %s) lists this node, %s, as an initial member, but the promise is missing from its data directory, "+
			"which was partially lost. To fix: stop this node, move its data directory away and restart; "+
			"it will join the cluster as a new node. "+
			peer.QuorumCheckAdvice, e.ClusterID, e.Address, e.ID)
}

func formatPromise(p Promise) string {
	return fmt.Sprintf("%s with %d voters", strings.Join(p.NodeIDs, ", "), p.Voters)
}

// describeCommitment describes a node's promise or cluster for messages.
func describeCommitment(s Status) string {
	switch {
	case s.Phase == PhaseJoined:
		return "belongs to cluster " + s.ClusterID
	case s.Phase == PhaseJoining:
		return "is joining cluster " + s.ClusterID
	case s.Promise != nil:
		return "promised to bootstrap a cluster of " + formatPromise(*s.Promise)
	}
	return "is " + string(s.Phase)
}
