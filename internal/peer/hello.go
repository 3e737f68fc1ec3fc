package peer

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
)

// ProtocolVersion is the version of the hello and of the protocols that follow it. A build supports all versions from
// MinProtocol up, so that adjacent releases can share a cluster during a rolling upgrade.
const (
	ProtocolVersion = 4
	MinProtocol     = 4
)

// Kind is the purpose of a connection.
type Kind string

// The kinds of connection.
const (
	KindRaft    Kind = "raft"    // hashicorp/raft's own protocol
	KindForward Kind = "forward" // commands for the Raft leader
	KindEvents  Kind = "events"  // events from a member to a proxy
	KindRelay   Kind = "relay"   // a tunnel to a third node that the caller cannot reach
	KindReverse Kind = "reverse" // a connection that the callee may use as if it had dialed the caller
	KindProbe   Kind = "probe"   // requests a node's identity; allowed before it has a cluster
)

// Hello is the first message of each side of a connection. It describes the sender.
type Hello struct {
	Identity

	Version         int         `json:"version"`
	MinVersion      int         `json:"min_version"` // the oldest protocol version that it supports
	Kind            Kind        `json:"kind"`
	Target          string      `json:"target"`                    // ID of the node that the caller wants to reach; empty in probes by address
	PeerIncarnation Incarnation `json:"peer_incarnation,omitzero"` // the receiver's latest progress known to the sender
	Via             string      `json:"via,omitempty"`             // name of the relay that the caller uses; empty if direct
}

// Identity identifies a node and describes it to its peers.
type Identity struct {
	ClusterName string      `json:"cluster_name,omitempty"` // from --cluster-name or its certificate; empty matches any name
	ClusterID   string      `json:"cluster_id"`             // "" before the node belongs to a cluster
	NodeID      string      `json:"node_id"`
	Name        string      `json:"name"`
	Address     string      `json:"address"` // advertised host:port of its peer port
	Meta        NodeMeta    `json:"node_meta"`
	Incarnation Incarnation `json:"incarnation"`
	Epoch       Epoch       `json:"epoch,omitzero"`
	Ancestors   []string    `json:"ancestors,omitempty"` // cluster IDs that ClusterID replaced through recovery, newest first
}

// NodeMeta is the configuration of a node, from which the Raft leader chooses the node's role.
type NodeMeta struct {
	Release      string `json:"release"`             // human-readable build version
	Zone         string `json:"zone,omitempty"`      // nodes in the same zone can fail together
	Proxy        bool   `json:"proxy,omitempty"`     // it must never become a member (--role proxy)
	Ephemeral    bool   `json:"ephemeral,omitempty"` // its disk does not outlive the process
	Voters       int    `json:"voters"`              // configured maximum number of voters
	NonVoters    int    `json:"non_voters"`          // configured number of non-voters
	FeatureLevel uint32 `json:"feature_level"`       // the highest feature level that it supports
}

// Incarnation identifies a node's process and its progress, either as stored on its disk or as known to a peer. It is
// used to detect copied and rolled-back data directories: the counters never decrease, and only one process at a time
// has a given node ID.
type Incarnation struct {
	Instance  string `json:"instance"`   // chosen at random when the process starts
	BootCount uint64 `json:"boot_count"` // number of times the data directory has been opened
	Term      uint64 `json:"term"`       // current Raft term
	LastIndex uint64 `json:"last_index"` // last index of its log
	Committed uint64 `json:"committed"`  // the last index that it knows to be committed; at most LastIndex
}

func (i Identity) hello(k Kind, target string) Hello {
	return Hello{Identity: i, Version: ProtocolVersion, MinVersion: MinProtocol, Kind: k, Target: target}
}

// Code is a reason for rejecting a connection.
type Code string

// The reasons for rejecting a connection. An unknown code from a later release is treated as permanent.
const (
	CodeBadHello        Code = "bad_hello"
	CodeVersion         Code = "protocol_version"
	CodeClusterName     Code = "cluster_name" // the two clusters have different names
	CodeNotBootstrapped Code = "not_bootstrapped"
	CodeForeignCluster  Code = "foreign_cluster"
	CodeWrongTarget     Code = "wrong_target"
	CodeSameIdentity    Code = "same_identity"
	CodeNotServed       Code = "not_served"
	CodeCertificate     Code = "certificate"
	CodeDuplicateNode   Code = "duplicate_node" // two processes have the same node ID
	CodeSuperseded      Code = "superseded"     // the node has since been restarted
	CodeRolledBack      Code = "rolled_back"    // the disk was rolled back
	CodeNameInUse       Code = "name_in_use"    // another live node has the name
	CodeClusterFull     Code = "cluster_full"   // the cluster has reached its maximum number of nodes
)

// isTemporary reports whether a rejection resolves by itself because the node is starting, is stopping or has moved.
func (c Code) isTemporary() bool {
	return c == CodeWrongTarget || c == CodeNotBootstrapped || c == CodeNotServed
}

// helloResponse is the response to a hello.
type helloResponse struct {
	OK      bool   `json:"ok"`
	Code    Code   `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
	Hello   Hello  `json:"hello"`
}

// validateHello returns the reason why the node self rejects a caller's hello, or an empty code if it accepts the
// hello.
func validateHello(self Identity, h Hello) (Code, string) {
	if h.MinVersion == 0 {
		h.MinVersion = h.Version // not set: the caller supports only this version
	}
	switch {
	case h.Version < MinProtocol || h.MinVersion > ProtocolVersion:
		return CodeVersion,
			fmt.Sprintf(
				"the caller (release %q) supports peer protocols %d to %d, but node %s (release %q) supports %d to %d: "+
					"upgrade the older node, one release at a time",
				h.Meta.Release, h.MinVersion, h.Version, self.NodeID, self.Meta.Release, MinProtocol, ProtocolVersion)
	case clusterNamesDiffer(self, h.Identity):
		return CodeClusterName, clusterNameMessage(h.Identity, self)
	case h.Kind == KindProbe:
		return "", ""
	case !slices.Contains([]Kind{KindRaft, KindForward, KindEvents, KindRelay, KindReverse}, h.Kind):
		return CodeBadHello, fmt.Sprintf("unknown connection kind %q: is the caller running a newer release?", h.Kind)
	case h.NodeID == "":
		return CodeBadHello, "the caller sent no node ID: is it a sidelock peer?"
	case self.ClusterID == "":
		return CodeNotBootstrapped, fmt.Sprintf("node %s has not joined a cluster yet: retry after it has joined", self.NodeID)
	case h.ClusterID != self.ClusterID:
		return CodeForeignCluster, foreignClusterMessage(h.Identity, self)
	case self.Epoch.HasLeader && h.Epoch.HasLeader && self.Epoch.Differs(h.Epoch):
		return CodeDuplicateNode, clonedClusterMessage(h)
	case h.Target != self.NodeID:
		return CodeWrongTarget, wrongTargetMessage(h.Target, self)
	case h.NodeID == self.NodeID:
		return CodeSameIdentity,
			fmt.Sprintf(
				"the caller has the same ID as this node, %s: two processes may be using copies of one data directory; "+
					"stop one of them",
				self.NodeID)
	}
	return "", ""
}

// clusterNamesDiffer reports whether two nodes belong to clusters with different names. A node without a cluster name
// matches any name, so that a running cluster can be given a name one node at a time.
func clusterNamesDiffer(a, b Identity) bool {
	return a.ClusterName != "" && b.ClusterName != "" && a.ClusterName != b.ClusterName
}

func clusterNameMessage(a, b Identity) string {
	return fmt.Sprintf(
		"%s has cluster name %q, but %s has %q: correct --join, or give both the same --cluster-name",
		a.label(), a.ClusterName, b.label(), b.ClusterName)
}

func wrongTargetMessage(target string, remote Identity) string {
	return fmt.Sprintf("expected node %s, but %s now has this address: wait until the expected node is rediscovered",
		target, remote.label())
}

// writeFrame writes v as length-prefixed JSON.
func writeFrame(w io.Writer, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(body) > MaxHelloBytes {
		return fmt.Errorf("hello of %d bytes exceeds the limit of %d: shorten --name or --advertise", len(body), MaxHelloBytes)
	}
	// Use a single write so that the frame travels in one packet.
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	return err
}

// readFrame reads a frame written by writeFrame. It does not read past the end of the frame.
func readFrame(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > MaxHelloBytes {
		return &frameError{fmt.Sprintf("hello of %d bytes exceeds the limit of %d: is the other side a sidelock peer port?",
			size, MaxHelloBytes)}
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	// Ignore unknown fields: a later release may send more.
	if err := json.NewDecoder(bytes.NewReader(body)).Decode(v); err != nil {
		return &frameError{"the hello is not JSON: is the other side a sidelock peer port?"}
	}
	return nil
}

// frameError means that the peer sent bytes that are not a hello.
type frameError struct{ msg string }

func (e *frameError) Error() string { return e.msg }
