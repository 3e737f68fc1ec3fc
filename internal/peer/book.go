package peer

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// Entry is the name and the address of a node.
type Entry struct {
	Address string `json:"address"` // host:port of its peer port
	Name    string `json:"name"`    // a label for people, not an identity
}

// Known is what a node knows of another one after a restart.
type Known struct {
	Entry
	Life Life `json:"life,omitzero"` // its latest progress (guard 15)
}

// Record is what this node knows of another one. A field that is not known is zero.
type Record struct {
	Known
	Contact time.Time  // when Raft, or the Raft leader, last knew it to be alive
	Probed  time.Time  // when it last answered a probe while this node knew no Raft leader
	Conn    Connection // over which it forwards requests to this node
	Led     time.Time  // when the Raft leader last said that it has a connection to the node
	Blocked time.Time  // since when it has taken no connection from this node, although it was alive; zero: it takes them
}

// Connection is the forwarding connection of a sidecar to this node. Each sidecar keeps one to the
// Raft leader and pings over it. So a new leader has this information within one ping.
type Connection struct {
	About   About     // the sidecar's configuration
	Open    int       // connections now
	Since   time.Time // when the sidecar connected or reconnected
	Pinged  time.Time // when it was last heard of
	Leaving bool      // it has announced that it leaves the group
	Log     LogEnd
	Via     string // name of the node through which its last ping came; empty: directly
	Condition

	instance string // the process
}

// Condition is what a sidecar says of itself that others should show to an operator.
type Condition struct {
	Ended    bool   `json:"ended,omitempty"`     // it was stopped in order; a new process says so no longer
	DataLost bool   `json:"data_lost,omitempty"` // its data directory was deleted while it ran
	Failure  string `json:"failure,omitempty"`   // why it had to stop
	Trouble  string `json:"trouble,omitempty"`   // what an operator must put right there
	Notice   string `json:"notice,omitempty"`    // what an operator must put right there soon
	Blocked  string `json:"blocked,omitempty"`   // addresses of members that take no new connections from it: see Book.Blocked
	Rival    Rival  `json:"rival,omitzero"`      // another group that it has met, and that grants the same locks
}

// Rival is another group: one of its nodes, and the number of its members.
type Rival struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Size    int    `json:"size"`
}

type LogEnd struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`

	Arrived int64 `json:"arrived,omitempty"` // bytes of the snapshot that follows; 0: none does

	Applied   uint64 `json:"applied"`             // index up to which the state machine has applied the log
	Replaying bool   `json:"replaying,omitempty"` // it has not applied its own log since it started
}

// connectedFor is how long a connection counts without a ping, and how long the Raft leader's list of
// connected nodes is valid. Sidecars ping once a second, and when something changes.
const connectedFor = 1500 * time.Millisecond

// IsConnected reports whether a process of the node is alive now: it has a connection to this node,
// or to the Raft leader.
func (r *Record) IsConnected() bool {
	return r.Conn.Open > 0 && time.Since(r.Conn.Pinged) < connectedFor || time.Since(r.Led) < connectedFor
}

// forgetAfter is how long the connection of a disconnected sidecar is remembered.
const forgetAfter = 30 * time.Second

// IsPresent reports whether the node is connected to this one, or was lately.
func (r *Record) IsPresent() bool { return r.Conn.Open > 0 || time.Since(r.Conn.Pinged) < forgetAfter }

// Silence returns the time since the last contact; about 292 years if there was none.
func (r *Record) Silence() time.Duration { return time.Since(r.Contact) }

// Book has a Record of each known node, by ID. A Raft configuration can therefore name nodes by ID
// alone. All methods are safe for concurrent use.
type Book struct {
	mu      sync.Mutex
	records map[string]*record
}

// record is a Record with what only the port needs.
type record struct {
	Record
	rolledBack string              // the process that was found to be rolled back; it stays refused
	heard      map[*heard]struct{} // the accepted connections of all kinds
	lent       chan *loan          // offers the connections that it has lent; nil if nobody has asked for any
}

// NewBook returns a book with the nodes that an earlier run knew.
func NewBook(known map[string]Known) *Book {
	b := &Book{records: make(map[string]*record, len(known))}
	for id, k := range known {
		b.records[id] = &record{Record: Record{Known: k}, heard: map[*heard]struct{}{}}
	}
	return b
}

// record returns the record of a node. It adds one if the book has room; otherwise the record is not
// kept. b.mu is held.
func (b *Book) record(id string) *record {
	r := b.records[id]
	if r == nil {
		r = &record{heard: map[*heard]struct{}{}}
		if len(b.records) < MaxBook {
			b.records[id] = r
		}
	}
	return r
}

// Learn records the address and name of a node and reports whether anything changed. An empty
// address or name keeps the known one. Learn ignores new nodes when the book has MaxBook records:
// call Forget for nodes that have left.
func (b *Book) Learn(id string, e Entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.records[id]
	if old != nil && e.Address == "" {
		e.Address = old.Address
	}
	if old != nil && e.Name == "" {
		e.Name = old.Name
	}
	if id == "" || e.Address == "" || old != nil && e == old.Entry || old == nil && len(b.records) >= MaxBook {
		return false
	}
	b.record(id).Entry = e
	return true
}

// now returns the Record without a connection that ended long ago: the sidecar may have restarted since,
// and then connected to another Raft leader.
func (r *record) now() Record {
	known := r.Record
	if !known.IsPresent() {
		known.Conn = Connection{}
	}
	return known
}

// Get returns what is known of a node; the zero Record if nothing is.
func (b *Book) Get(id string) Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.records[id]; r != nil {
		return r.now()
	}
	return Record{}
}

// All returns a copy of all records.
func (b *Book) All() map[string]Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := make(map[string]Record, len(b.records))
	for id, r := range b.records {
		all[id] = r.now()
	}
	return all
}

// Forget removes a node, unless it is connected to this one.
func (b *Book) Forget(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.records[id]; r != nil && len(r.heard) == 0 && r.Conn.Open == 0 {
		delete(b.records, id)
	}
}

// Seen records that a node was alive at a time, as Raft or the Raft leader knows.
func (b *Book) Seen(id string, at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.record(id); at.After(r.Contact) {
		r.Contact = at
	}
}

// Probed records that a node answered a probe that was sent at a time, while this node knew no Raft
// leader. The node may follow any leader, or none.
func (b *Book) Probed(id string, at time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.record(id); at.After(r.Probed) {
		r.Probed = at
	}
}

// Connected records that a sidecar has opened a forwarding connection to this node.
func (b *Book) Connected(h Hello) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := &b.record(h.NodeID).Conn
	if c.instance != h.Life.Instance {
		*c = Connection{instance: h.Life.Instance}
	}
	if c.Open == 0 {
		c.Since = time.Now()
	}
	c.About, c.Pinged = h.About, time.Now()
	c.Open++
}

// Disconnected records that a forwarding connection has ended.
func (b *Book) Disconnected(h Hello) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := &b.record(h.NodeID).Conn; c.instance == h.Life.Instance && c.Open > 0 {
		c.Open--
	}
}

// CountConnected returns how many sidecars have a forwarding connection to this node.
func (b *Book) CountConnected() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.records {
		if r.Conn.Open > 0 {
			n++
		}
	}
	return n
}

// Pinged records the state that a sidecar sent in a ping.
func (b *Book) Pinged(h Hello, leaving bool, log LogEnd, of Condition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := &b.record(h.NodeID).Conn; c.instance == h.Life.Instance {
		c.Pinged, c.Via, c.Leaving, c.Log, c.Condition = time.Now(), h.Via, leaving, log, of
	}
}

// SetLed records which nodes have a connection to the Raft leader now, by its own answer.
func (b *Book) SetLed(ids ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.records {
		r.Led = time.Time{}
	}
	for _, id := range ids {
		b.record(id).Led = time.Now()
	}
}

// loans returns the channel that offers the connections which a node has lent.
func (b *Book) loans(id string) chan *loan {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.record(id)
	if r.lent == nil {
		r.lent = make(chan *loan)
	}
	return r.lent
}

// dialed records whether a node has taken a connection from this one.
func (b *Book) dialed(id string, taken bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch r := b.record(id); {
	case taken || !r.IsConnected():
		r.Blocked = time.Time{}
	case r.Blocked.IsZero():
		r.Blocked = time.Now()
	}
}

// Blocked returns the addresses, with spaces between, of the nodes that take no new connections from this
// one, although they are alive. Port.Lend finds them.
func (b *Book) Blocked() string {
	var addresses []string
	for _, r := range b.All() {
		if !r.Blocked.IsZero() && r.IsConnected() && time.Since(r.Blocked) >= blockedAfter {
			addresses = append(addresses, r.Address)
		}
	}
	slices.Sort(addresses)
	return strings.Join(addresses, " ")
}
