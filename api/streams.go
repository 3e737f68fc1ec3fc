package api

import "time"

// HoldEvent is a message on a hold stream, the response that stays open while a client waits for or holds a resource.
// It covers the schemas LockHoldEvent and ElectionHoldEvent.
type HoldEvent struct {
	// Event is "queued" or "held" for a lock, and "standby" or "leading" for an election. Both streams also use
	// "keepalive", "jeopardy" and "lost".
	Event    string        `json:"event"`
	Position int           `json:"position,omitzero"` // 1-based queue position
	Lease    string        `json:"lease,omitzero"`
	Token    uint64        `json:"token,omitzero"`
	TTL      Milliseconds  `json:"ttl_ms,omitzero"`
	At       *Milliseconds `json:"at_ms,omitzero"`        // time from the request to this event, less 0.1%
	ValidFor *Milliseconds `json:"valid_for_ms,omitzero"` // measured from At; never set for a waiter
	Reason   string        `json:"reason,omitzero"`
	Message  string        `json:"message,omitzero"`
}

// StateEvent is an event stream message that carries the current state. A large state is split across several
// messages.
type StateEvent struct {
	Event     string     `json:"event"`       // always "state"
	ID        string     `json:"id,omitzero"` // set only in the last part
	Index     uint64     `json:"index"`
	Locks     []Lock     `json:"locks"`
	Elections []Election `json:"elections"`
	More      bool       `json:"more"`
}

// ChangeEvent is an event stream message that reports a change to a lock or election.
type ChangeEvent struct {
	Event       string        `json:"event"`
	ID          string        `json:"id"`
	Kind        string        `json:"kind"` // lock, election
	Name        string        `json:"name"`
	Owner       string        `json:"owner"`
	Token       *uint64       `json:"token"` // null for a waiter
	At          time.Time     `json:"at"`
	ViaNode     string        `json:"via_node"`
	Value       *string       `json:"value,omitzero"`           // elections only
	Waited      *Milliseconds `json:"waited_ms,omitzero"`       // grants only
	ExpiryDelay *Milliseconds `json:"expiry_delay_ms,omitzero"` // expirations only
	Reason      string        `json:"reason,omitzero"`          // why a waiter was dequeued
	Message     string        `json:"message,omitzero"`         // message given with a forced release

	*ValueInfo // nil unless the lock has a value
}

// KeepAliveEvent is the keepalive message that is sent when the event stream has been idle for a while.
type KeepAliveEvent struct {
	Event     string       `json:"event"` // always "keepalive"
	ID        string       `json:"id"`
	Staleness Milliseconds `json:"staleness_ms"`
}
