package rafttransport

import "errors"

// ErrStoreStalled is returned instead of sending AppendEntries while this node's own log write has been running for
// longer than StoreStallTimeout.
var ErrStoreStalled = errors.New("local log write is stalled; giving up leadership. To fix: check this node's disk")

// ErrCommitStalled is returned for AppendEntries and vote requests after this node has stepped down as Raft leader
// because it could not commit entries. The requests are not sent. See commitStallMonitor.
var ErrCommitStalled = errors.New("the other voters respond, but no quorum accepts log entries from this node: yielding " +
	"Raft leadership to another voter. To fix: check the network between the voters, especially its MTU")

// errSittingOut is returned for this node's vote requests and for probes from peers. See rpcSender.hasJustLostQuorum.
var errSittingOut = errors.New("former Raft leader has just lost its quorum and is sitting out this election")
