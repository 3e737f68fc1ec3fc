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

// Promise is the list of founding members that a node agrees to.
type Promise struct {
	Nodes  []string `json:"nodes"`  // node IDs, ascending, without duplicates
	Voters int      `json:"voters"` // the first Voters of Nodes vote
	Level  uint32   `json:"level"`  // the feature level of the new group: all Nodes know it
}

func (p Promise) Equal(q Promise) bool {
	return p.Voters == q.Voters && p.Level == q.Level && slices.Equal(p.Nodes, q.Nodes)
}

func (p Promise) Has(id string) bool { return slices.Contains(p.Nodes, id) }

// Check returns an error if this list cannot be the result of an agreement.
func (p Promise) Check() error {
	if n := len(p.Nodes); n == 0 || n > MaxSize || p.Voters < 1 || p.Voters > n {
		return fmt.Errorf("a promise of %d voters of %d nodes", p.Voters, n)
	}
	for i, id := range p.Nodes {
		if id == "" || (i > 0 && p.Nodes[i-1] >= id) {
			return fmt.Errorf("a promise whose list is not in order at %.40q", id)
		}
	}
	return nil
}

// ClusterID derives the cluster's UUID (version 8, RFC 9562) from the list. The hash includes the
// lengths of the IDs, so that different lists have different input.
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
func (p Promise) labels(all map[string]Label) map[string]Label {
	own := map[string]Label{}
	for _, id := range p.Nodes {
		if l, ok := all[id]; ok {
			own[id] = l
		}
	}
	return own
}

// lowest returns the list for a set of nodes. It omits nodes that wait for an existing group.
func lowest(nodes map[string]Status, size, voters int) Promise {
	p := Promise{Voters: min(voters, size), Level: math.MaxUint32}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].Existing && len(p.Nodes) < size {
			p.Nodes, p.Level = append(p.Nodes, id), min(p.Level, nodes[id].Level)
		}
	}
	return p
}

// ConflictError means that this node has promised one list, and another node has promised or joined
// another. A node cannot undo either.
type ConflictError struct {
	Mine    Promise
	Theirs  string // promise or cluster of the other node, for messages
	ID      string // of the other node
	Address string
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf(
		"this node promised to found a group of %s (cluster %s), but %s at %s %s. Way out: decide which group is to be; "+
			"on each node that is not of it, stop sidelock, move the data directory away and start again",
		list(e.Mine), e.Mine.ClusterID(), e.ID, e.Address, e.Theirs)
}

// ForgottenError means that a group relies on a promise that this data directory does not contain.
type ForgottenError struct {
	ID        string
	ClusterID string
	Address   string
}

func (e *ForgottenError) Error() string {
	return fmt.Sprintf(
		"cluster %s (seen at %s) lists this node, %s, as a founding member, but its data directory has forgotten the promise: a part of it was lost. "+
			"Way out: stop this node, move its data directory away and start again; it is a new node then, which the group takes in", e.ClusterID, e.Address, e.ID)
}

func list(p Promise) string {
	return fmt.Sprintf("%s with %d voters", strings.Join(p.Nodes, ", "), p.Voters)
}

// describe returns the promise or the cluster of a node, for messages.
func describe(s Status) string {
	switch {
	case s.Phase == Joined:
		return "belongs to cluster " + s.ClusterID
	case s.Phase == Joining:
		return "asks cluster " + s.ClusterID + " to take it in"
	case s.Promise != nil:
		return "promised to found a group of " + list(*s.Promise)
	}
	return "is " + string(s.Phase)
}
