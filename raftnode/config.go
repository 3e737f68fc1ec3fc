package raftnode

import (
	"cmp"
	"log/slog"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Config is the configuration of one node.
type Config struct {
	DataDir   string
	Name      string // for logs and responses; the node ID is in DataDir
	PeerAddr  string // host:port on which to listen for peers; port 0 lets the system choose
	Advertise string // host:port advertised to peers; if empty or port 0, filled in from the listener

	ClusterName          string   // reject nodes with another cluster name; if empty, the certificate's name, or any
	BootstrapExpect      int      // number of nodes that bootstrap the cluster together
	BootstrapImmediately bool     // bootstrap as soon as all nodes are present; safe if no other cluster can exist
	Voters               int      // maximum number of voters
	NonVoters            int      // number of non-voters
	Join                 []string // where to discover peers; see discover.Parse
	JoinOnly             bool     // join an existing cluster and never bootstrap one

	Proxy     bool   // remain a proxy and never become a member
	Ephemeral bool   // the disk does not outlive the process
	Zone      string // voters are spread across zones

	MaxPeerConns int // connection limit of the peer port; 0 means peer.DefaultMaxConns

	Timing   Timing
	Settings lease.Settings // initial settings of a new cluster
	Version  string

	instance string // overrides the process identity in tests, to simulate a VM restored with its memory
}

// Deps holds the dependencies of a node.
type Deps struct {
	Logger   *slog.Logger
	Recorder Recorder
	Clock    Clock    // nil means SystemClock
	Network  Network  // nil means TCP
	Security Security // nil means no authentication or encryption
	// Certificates describes the certificates that have expired and those that expire soon, including what to do
	// about them. If it is nil, no certificate expires.
	Certificates func() (ended, soon string)
	// Fatal is called at most once, when the node cannot continue, for example because its disk has failed or a log
	// entry is unknown to this release. It must exit the process. If it returns, the node rejects all requests.
	Fatal func(error)

	tuneRaft  func(*raft.Config)   // lets tests make snapshots more frequent
	testHooks replica.TestHooks    // lets tests observe applied entries
	tuneStore func(*store.Options) // lets tests simulate a disk
}

// setDefaults fills in the unset fields of c and d. Package cli has validated the other fields.
func setDefaults(c *Config, d *Deps) {
	c.Timing = cmp.Or(c.Timing, LAN)
	if c.Settings == (lease.Settings{}) {
		c.Settings = lease.DefaultSettings()
		c.Settings.MinTTL = c.Timing.MinTTL
	}
	d.Clock, d.Security = cmp.Or[Clock](d.Clock, SystemClock{}), cmp.Or[Security](d.Security, peer.Plain{})
	if d.Certificates == nil {
		d.Certificates = func() (expired, expiring string) { return "", "" }
	}
}
