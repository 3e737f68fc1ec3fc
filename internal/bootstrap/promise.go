package bootstrap

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Promise is the list of initial members that a node has durably agreed to.
type Promise struct {
	Nodes  []string `json:"nodes"`  // node IDs, sorted and unique
	Voters int      `json:"voters"` // the first Voters entries of Nodes are voters
	Level  uint32   `json:"level"`  // initial feature level, which all Nodes support
}

func (p Promise) Equal(q Promise) bool {
	return p.Voters == q.Voters && p.Level == q.Level && slices.Equal(p.Nodes, q.Nodes)
}

func (p Promise) Has(id string) bool { return slices.Contains(p.Nodes, id) }

// Validate returns an error if p could not have resulted from an agreement.
func (p Promise) Validate() error {
	if n := len(p.Nodes); n == 0 || n > MaxSize || p.Voters < 1 || p.Voters > n {
		return fmt.Errorf("invalid promise: %d voters out of %d nodes", p.Voters, n)
	}
	for i, id := range p.Nodes {
		if id == "" || (i > 0 && p.Nodes[i-1] >= id) {
			return fmt.Errorf("invalid promise: node ID %.40q is empty, duplicated or out of order", id)
		}
	}
	return nil
}

// ClusterID derives the cluster's UUID (version 8, RFC 9562) from the list. The IDs are length-prefixed so that
// different lists never produce the same hash input.
func (p Promise) ClusterID() string {
	b := binary.AppendUvarint([]byte("sidelock cluster v1\n"), uint64(p.Voters))
	for _, id := range p.Nodes {
		b = append(binary.AppendUvarint(b, uint64(len(id))), id...)
	}
	s := sha256.Sum256(b)
	s[6] = s[6]&0x0f | 0x80
	s[8] = s[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", s[0:4], s[4:6], s[6:8], s[8:10], s[10:16])
}

// labels returns the labels of the nodes on the list.
func (p Promise) labels(known map[string]NodeInfo) map[string]NodeInfo {
	listed := map[string]NodeInfo{}
	for _, id := range p.Nodes {
		if l, ok := known[id]; ok {
			listed[id] = l
		}
	}
	return listed
}

// lowestIDList returns a promise that lists the size lowest node IDs, skipping nodes that only join an existing
// cluster.
func lowestIDList(nodes map[string]Status, size, voters int) Promise {
	p := Promise{Voters: min(voters, size), Level: math.MaxUint32}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].JoinOnly && len(p.Nodes) < size {
			p.Nodes, p.Level = append(p.Nodes, id), min(p.Level, nodes[id].Level)
		}
	}
	return p
}

// ConflictError reports that this node has promised one list while another node has promised or joined a different
// one. Neither can be undone automatically.
type ConflictError struct {
	Mine    Promise
	Theirs  string // description of the other node's promise or cluster
	ID      string // ID of the other node
	Address string
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf(
		"this node promised to bootstrap a cluster of %s (cluster %s), but %s at %s %s. To recover, decide which cluster "+
			"to keep; on each node outside it, stop sidelock, move the data directory away and restart",
		formatPromise(e.Mine), e.Mine.ClusterID(), e.ID, e.Address, e.Theirs)
}

// LostPromiseError reports that a cluster relies on a promise that is missing from this node's data directory.
type LostPromiseError struct {
	ID        string
	ClusterID string
	Address   string
}

func (e *LostPromiseError) Error() string {
	return fmt.Sprintf(
		"cluster %s (seen at %s) lists this node, %s, as an initial member, but the promise is missing from its data directory, "+
			"which was partially lost. To recover, stop this node, move its data directory away and restart; "+
			"it will join the cluster as a new node", e.ClusterID, e.Address, e.ID)
}

func formatPromise(p Promise) string {
	return fmt.Sprintf("%s with %d voters", strings.Join(p.Nodes, ", "), p.Voters)
}

// describeBinding describes a node's promise or cluster for messages.
func describeBinding(s Status) string {
	switch {
	case s.Phase == Joined:
		return "belongs to cluster " + s.ClusterID
	case s.Phase == Joining:
		return "is joining cluster " + s.ClusterID
	case s.Promise != nil:
		return "promised to bootstrap a cluster of " + formatPromise(*s.Promise)
	}
	return "is " + string(s.Phase)
}
