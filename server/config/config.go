// Package config defines the configuration of a node. The struct tags are documented at addFlags in package cli. It
// is not intended for use by other modules, and any release may change it.
package config

import (
	"log/slog"
	"time"
)

// Serve is the configuration of a node: the flags of `sidelock serve` and the values that package cli derives from
// them. Package cli has validated that all fields are in range and consistent, but ports may still be in use and
// files may be missing.
type Serve struct {
	Config string `flag:"config" placeholder:"FILE" help:"YAML file with any of these settings. Its keys are the flag names."`

	Node    string `flag:"node" placeholder:"NAME" help:"Name of this node. Default: the host name."`
	DataDir string `flag:"data-dir" placeholder:"DIR" help:"Data directory. Default: sidelock in the XDG state directory."`

	APIAddr       []string `flag:"api-addr" placeholder:"HOST:PORT" default:"127.0.0.1:5625" help:"Address of the API; repeatable. 127.0.0.1 and [::1] include each other."`
	APISocket     string   `flag:"api-socket" placeholder:"PATH" help:"Unix socket that also serves the API."`
	APITLSCert    string   `flag:"api-tls-cert" placeholder:"FILE" secure:"" help:"TLS certificate of the API, with its chain (PEM). Read again when it changes."`
	APITLSKey     string   `flag:"api-tls-key" placeholder:"FILE" secure:"" help:"Private key of --api-tls-cert (PEM)."`
	APIAccessFile string   `flag:"api-access-file" placeholder:"FILE" secure:"" help:"File of API keys and their permissions. Read again when it changes."`
	WithoutTLS    bool     `flag:"api-without-tls" help:"Allow plain HTTP beyond loopback. API keys and lease IDs can then be read on the network."`
	WithoutKeys   bool     `flag:"api-without-keys" help:"Allow the API beyond loopback without keys. Anyone who reaches it can then take and release every lock."`
	AllowHost     []string `flag:"allow-host" placeholder:"NAME" help:"Additional host name in URLs of the API; repeatable. localhost and IP addresses are always allowed."`
	OpsAddr       string   `flag:"ops-addr" placeholder:"HOST:PORT" help:"Address for probes and metrics: read-only, without authentication. Default: off."`

	WithoutConsul bool `flag:"api-without-consul" help:"Turn off the part of Consul's API for locks and small values."`

	PeerAddr      string   `flag:"peer-addr" placeholder:"HOST:PORT" default:"127.0.0.1:5626" help:"Address on which this sidecar listens for the others."`
	PeerAdvertise string   `flag:"peer-advertise" placeholder:"HOST[:PORT]" help:"Address that the others connect to. Default: --peer-addr, or the address of the outgoing interface."`
	ClusterName   string   `flag:"cluster-name" placeholder:"NAME" help:"Name of the group. Sidecars of another name are refused. Default: the name in --peer-tls-cert, if that is set."`
	ClusterSize   int      `flag:"cluster-size" placeholder:"N" help:"Number of sidecars that must be present before a new group forms. Default: 1."`
	Join          []string `flag:"join" placeholder:"WHERE" help:"Where the other sidecars are: host:port, dns:name:port, srv:name or file:path; repeatable. May include this one."`
	ClusterState  string   `flag:"cluster-state" placeholder:"STATE" enum:"new,existing" default:"new" help:"new: join a group, or form a new one. existing: only join, and wait for a group."`
	FormAtOnce    bool     `flag:"form-at-once" hidden:"" help:"Form a new group as soon as it is complete. Safe only if no other group can exist."`
	Voters        int      `flag:"voters" placeholder:"N" default:"3" help:"Number of voters; odd."`
	Spares        int      `flag:"spares" placeholder:"N" default:"2" help:"Number of spares, which hold all data and replace lost voters."`
	Member        string   `flag:"member" placeholder:"WHEN" enum:"auto,never" default:"auto" help:"auto: may become a voter or spare. never: always an agent, which only forwards requests."`
	Ephemeral     bool     `flag:"ephemeral" help:"The data directory does not survive the process: leave the group at each stop."`
	Zone          string   `flag:"zone" placeholder:"NAME" help:"Rack or data centre of this node. Voters are spread over the zones."`

	PeerSecretFile string `flag:"peer-secret-file" placeholder:"FILE" secure:"" help:"File with the secret that all sidecars of the group share. Read again when it changes."`
	PeerTLSCA      string `flag:"peer-tls-ca" placeholder:"FILE" secure:"" help:"CA certificates for peers (PEM), instead of a secret. Read again when the file changes."`
	PeerTLSCert    string `flag:"peer-tls-cert" placeholder:"FILE" secure:"" help:"Certificate of this node for its peers, with its chain (PEM)."`
	PeerTLSKey     string `flag:"peer-tls-key" placeholder:"FILE" secure:"" help:"Private key of --peer-tls-cert (PEM)."`
	PeerWithoutTLS bool   `flag:"peer-without-tls" help:"Allow peers without a secret or certificates. Anyone who reaches the peer port then has full access."`

	RaftTiming string `flag:"raft-timing" placeholder:"SET" enum:"fast,lan,wan" default:"lan" help:"Timeouts for one rack (fast), one data centre (lan) or several regions (wan)."`

	MaxLeases   int `flag:"max-leases" placeholder:"N" default:"40000" help:"Maximum number of leases in a new group. To change it later: sidelock limits."`
	MaxStateMiB int `flag:"max-state-mib" placeholder:"N" default:"32" help:"Maximum size of names, owners, metadata and values in a new group, in MiB. To change it later: sidelock limits."`

	MetricsNames []string `flag:"metrics-names" placeholder:"NAME" help:"Name of a lock or election with metrics of its own; repeatable. At most 100 names."`

	DrainTimeout time.Duration `flag:"drain-timeout" placeholder:"TIME" default:"25s" help:"How long a stopping sidecar waits until clients have released their locks. A group of one waits only if this is set."`

	LogLevel  string `flag:"log-level" placeholder:"LEVEL" enum:"debug,info,warn,error" default:"info" help:"Lowest level to log: debug, info, warn or error."`
	LogFormat string `flag:"log-format" placeholder:"FORMAT" enum:"text,json" default:"text" help:"Format of the log: text or json."`

	AuditLog string `flag:"audit-log" placeholder:"FILE" secure:"" help:"File that gets a JSON line for each grant, release and refused caller; - is the standard output. Default: none."`

	// Derived from the flags.
	PeersClosed bool         // do not open the peer port; no node may join this single-node cluster
	DrainAlone  bool         // drain even a single-node cluster, because DrainTimeout was set
	Warnings    []string     // already logged by `serve`
	Audit       *slog.Logger // nil if there is no audit log
	AuditLost   func() int64 // returns the number of dropped audit log lines
}

// JoinOnly reports whether the node only joins an existing cluster and never bootstraps one.
func (cfg *Serve) JoinOnly() bool { return cfg.ClusterState == "existing" }

// IsProxy reports whether the node is configured never to become a member.
func (cfg *Serve) IsProxy() bool { return cfg.Member == "never" }

// AdminSocket is the name of the Unix socket in the data directory on which a node serves admin requests.
const AdminSocket = "admin.sock"
