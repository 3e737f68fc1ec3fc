package peer

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	// MaxHelloBytes is the maximum size of an encoded hello or hello response.
	MaxHelloBytes = 4 << 10

	// HelloTimeout limits how long the listener waits for a hello and how long the dialer waits for the response.
	HelloTimeout = 2 * time.Second
)

// ProtocolVersion is the version of the hello and of the protocols that follow it on a connection. A build supports
// all versions from MinProtocolVersion to ProtocolVersion, so that adjacent releases can share a cluster during a
// rolling upgrade.
const (
	ProtocolVersion    = 9
	MinProtocolVersion = 9
)

// ConnKind is the purpose of a connection.
type ConnKind string

// The kinds of connection.
const (
	KindRaft    ConnKind = "raft"    // hashicorp/raft's own protocol
	KindForward ConnKind = "forward" // commands for the Raft leader
	KindEvents  ConnKind = "events"  // events from a member to a proxy
	KindRelay   ConnKind = "relay"   // a tunnel to a third node that the caller cannot reach
	KindReverse ConnKind = "reverse" // a connection that the callee may use as if it had dialed the caller
	KindProbe   ConnKind = "probe"   // a status request; also allowed before bootstrap and between clusters
)

// Hello is the first message that each side of a connection sends. It describes the sender.
type Hello struct {
	Identity

	Version    int      `json:"version"`
	MinVersion int      `json:"min_version"` // oldest protocol version that the sender supports
	Kind       ConnKind `json:"kind"`
	// TargetNodeID is the ID of the node that the sender wants to reach. It is empty in a probe of an address.
	TargetNodeID string `json:"target_node_id"`
	// LastSeenReceiverIncarnation is the receiver's incarnation as the sender last saw it. The receiver compares it
	// with its actual state to detect that its own data directory was rolled back.
	LastSeenReceiverIncarnation Incarnation `json:"last_seen_receiver_incarnation,omitzero"`
	// RelayName is the name of the node that relays this connection. It is empty for a direct connection.
	RelayName string `json:"relay_name,omitempty"`
	// HandshakeStartedAt is set by the receiver, on its own clock. It bounds the age of the hello's contents.
	HandshakeStartedAt time.Time `json:"-"`
}

// Identity identifies a node and describes it to its peers.
type Identity struct {
	// ClusterName comes from --cluster-name or from the node's certificate. An empty name matches any name.
	ClusterName string      `json:"cluster_name,omitempty"`
	ClusterID   string      `json:"cluster_id"` // "" before the node belongs to a cluster
	NodeID      string      `json:"node_id"`
	Name        string      `json:"name"`
	Address     string      `json:"address"` // advertised host:port of its peer port
	Meta        NodeMeta    `json:"meta"`
	Incarnation Incarnation `json:"incarnation"`
	UptimeEpoch UptimeEpoch `json:"uptime_epoch,omitzero"`
	// ReplacedClusterIDs lists the IDs of the earlier clusters that this cluster has replaced through recovery, newest
	// first.
	ReplacedClusterIDs []string `json:"replaced_cluster_ids,omitempty"`
}

// NodeMeta is the configuration of a node, from which the Raft leader chooses the node's role.
type NodeMeta struct {
	ReleaseVersion string `json:"release_version"`      // human-readable build version
	Zone           string `json:"zone,omitempty"`       // nodes in the same zone can fail together
	ProxyOnly      bool   `json:"proxy_only,omitempty"` // the node never becomes a member (--role proxy)
	Ephemeral      bool   `json:"ephemeral,omitempty"`  // the node's data is lost when it stops
	MaxVoters      int    `json:"max_voters"`           // configured maximum number of voters
	NonVoters      int    `json:"non_voters"`           // configured number of non-voters
	FeatureLevel   uint32 `json:"feature_level"`        // highest feature level that the node supports
}

// Incarnation identifies one process of a node and records how far that node's Raft state has advanced. A node
// sends its own incarnation in every hello, and its peers remember it. If a counter later goes backward, or two
// processes use the same node ID, the node's data directory was rolled back or copied.
type Incarnation struct {
	InstanceID  string `json:"instance_id"`  // chosen at random when the process starts
	BootCount   uint64 `json:"boot_count"`   // number of times the data directory has been opened
	Term        uint64 `json:"term"`         // current Raft term
	LastIndex   uint64 `json:"last_index"`   // last index of the node's log
	CommitIndex uint64 `json:"commit_index"` // commit index known to the node; at most LastIndex
}

func (i Identity) newHello(k ConnKind, target string) Hello {
	return Hello{
		Identity:     i,
		Version:      ProtocolVersion,
		MinVersion:   MinProtocolVersion,
		Kind:         k,
		TargetNodeID: target,
	}
}

// RejectionCode is a reason for rejecting a connection.
type RejectionCode string

// The reasons for rejecting a connection. An unknown code from a later release is treated as permanent.
const (
	CodeBadHello            RejectionCode = "bad_hello"
	CodeVersionMismatch     RejectionCode = "protocol_version"
	CodeClusterNameMismatch RejectionCode = "cluster_name" // the two clusters have different names
	CodeNotBootstrapped     RejectionCode = "not_bootstrapped"
	CodeForeignCluster      RejectionCode = "foreign_cluster"
	CodeWrongTargetNode     RejectionCode = "wrong_target"
	CodeSameNodeID          RejectionCode = "same_identity"
	CodeUnavailable         RejectionCode = "not_served"
	CodeBadCertificate      RejectionCode = "certificate"
	CodeDuplicateNode       RejectionCode = "duplicate_node"   // two processes have the same node ID
	CodeProcessSuperseded   RejectionCode = "superseded"       // a later process of the same node has been seen
	CodeDataRolledBack      RejectionCode = "rolled_back"      // the disk was rolled back
	CodeHistoryConflict     RejectionCode = "history_conflict" // the peer remembers a copy of an admitted node
	CodeNameInUse           RejectionCode = "name_in_use"      // another live node has the name
	CodeClusterFull         RejectionCode = "cluster_full"     // the cluster has reached its maximum number of nodes
)

// isTemporary reports whether the rejection needs no action from an operator, because its cause is that one of the
// nodes is starting, is stopping or has moved.
func (c RejectionCode) isTemporary() bool {
	return c == CodeWrongTargetNode || c == CodeNotBootstrapped || c == CodeUnavailable
}

// helloResponse is the response to a hello.
type helloResponse struct {
	OK      bool          `json:"ok"`
	Code    RejectionCode `json:"code,omitempty"`
	Message string        `json:"message,omitempty"`
	Hello   Hello         `json:"hello"`
}

// validateHello checks a caller's hello against self, the identity of this node. It returns a rejection code and
// message, or an empty code if the versions, the cluster and the target all match.
func validateHello(self Identity, h Hello) (RejectionCode, string) {
	if h.MinVersion == 0 {
		h.MinVersion = h.Version // not set: the caller supports only this version
	}
	switch {
	case h.Version < MinProtocolVersion || h.MinVersion > ProtocolVersion:
		return CodeVersionMismatch,
			fmt.Sprintf(
				"the caller (release %q) supports peer protocols %d to %d, but node %s (release %q) supports %d to %d. "+
					"To fix: upgrade the older node, one release at a time",
				h.Meta.ReleaseVersion, h.MinVersion, h.Version,
				self.NodeID, self.Meta.ReleaseVersion, MinProtocolVersion, ProtocolVersion)
	case clusterNamesDiffer(self, h.Identity):
		return CodeClusterNameMismatch, clusterNameMismatchMessage(h.Identity, self)
	case h.Kind == KindProbe:
		return "", ""
	case !slices.Contains([]ConnKind{KindRaft, KindForward, KindEvents, KindRelay, KindReverse}, h.Kind):
		return CodeBadHello, fmt.Sprintf("unknown connection kind %q: is the caller running a newer release?", h.Kind)
	case h.NodeID == "":
		return CodeBadHello, "the caller sent no node ID: is it a sidelock peer?"
	case self.ClusterID == "":
		return CodeNotBootstrapped, fmt.Sprintf("node %s has not joined a cluster yet: retry after it has joined", self.NodeID)
	case h.ClusterID != self.ClusterID:
		return CodeForeignCluster, foreignClusterMessage(h.Identity, self)
	case self.UptimeEpoch.HasLeader && h.UptimeEpoch.HasLeader && self.UptimeEpoch.Differs(h.UptimeEpoch):
		return CodeDuplicateNode, clonedClusterMessage(h)
	case h.TargetNodeID != self.NodeID:
		return CodeWrongTargetNode, wrongTargetMessage(h.TargetNodeID, self)
	case h.NodeID == self.NodeID:
		return CodeSameNodeID,
			fmt.Sprintf(
				"the caller has the same ID as this node, %s: two processes may be using copies of one data directory. "+
					"To fix: stop one of them",
				self.NodeID)
	}
	return "", ""
}

// clusterNamesDiffer reports whether two nodes belong to clusters with different names. A node without a cluster name
// matches any name, so that a running cluster can be given a name one node at a time.
func clusterNamesDiffer(a, b Identity) bool {
	return a.ClusterName != "" && b.ClusterName != "" && a.ClusterName != b.ClusterName
}

func clusterNameMismatchMessage(a, b Identity) string {
	return fmt.Sprintf(
		"%s has cluster name %q, but %s has %q. To fix: correct --join, or give both the same --cluster-name",
		a.displayName(), a.ClusterName, b.displayName(), b.ClusterName)
}

func wrongTargetMessage(target string, remote Identity) string {
	return fmt.Sprintf("expected node %s, but %s now has this address: wait until the expected node is rediscovered",
		target, remote.displayName())
}

// writeFrame writes v as length-prefixed JSON.
func writeFrame(w io.Writer, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(body) > MaxHelloBytes {
		return fmt.Errorf("peer handshake message of %d bytes exceeds the limit of %d. To fix: shorten --node or --advertise",
			len(body), MaxHelloBytes)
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
		return &notHelloError{fmt.Sprintf("hello of %d bytes exceeds the limit of %d: is the other side a sidelock peer port?",
			size, MaxHelloBytes)}
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	// Ignore unknown fields: a later release may send more.
	if err := json.NewDecoder(bytes.NewReader(body)).Decode(v); err != nil {
		return &notHelloError{"the hello is not JSON: is the other side a sidelock peer port?"}
	}
	return nil
}

// notHelloError means that the peer sent bytes that are not a hello.
type notHelloError struct{ msg string }

func (e *notHelloError) Error() string { return e.msg }
