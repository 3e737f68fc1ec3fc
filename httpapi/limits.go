package httpapi

import (
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Limits on requests and connections.
const (
	MaxBodyBytes = 64 << 10 // of a request
	// MaxValueBody is the same for the value of a lock. JSON may have six bytes for one: \u0000.
	MaxValueBody     = 6*lease.MaxDataBytes + 4<<10
	MaxHeaderBytes   = 16 << 10         // of a request, with its request line
	HeaderTimeout    = 5 * time.Second  // to send the headers
	ReadTimeout      = 10 * time.Second // to send a request, with its body
	IdleTimeout      = 2 * time.Minute  // of a connection between requests
	AnswerWrite      = 5 * time.Second  // for a client to receive an answer, or a part that is sent at once
	LargeAnswerBytes = 32 << 10         // larger answers must be received within LargeAnswerWrite
	LargeAnswerWrite = 30 * time.Second // for a client to receive a large answer
	// MaxInFlight is the total size of large answers and large frames that clients are receiving.
	// Above it the slowest client is disconnected.
	MaxInFlight    = 16 << 20
	expectedAnswer = 4 << 20  // room for an answer of unknown size, such as a list
	MaxBodies      = 8 << 20  // total size of the large requests that are in memory
	MaxWrites      = 8 << 20  // the same for values of locks, until they are stored
	MaxUnsent      = 32 << 10 // buffered by the kernel if the client's receive window is full
	// MaxUnread is how much the kernel buffers of what a client sends ahead, such as further requests
	// while one waits. The kernel may use twice as much memory.
	MaxUnread = 8 << 10
	maxAhead  = MaxUnread / 2 // sent while a request waits; above it, the request is given up
	// RequestTimeout is the time for one call, in addition to the requested wait. It includes
	// internal retries while there is no Raft leader.
	RequestTimeout    = 5 * time.Second
	RemoveTimeout     = 15 * time.Second // to remove and perhaps replace a member
	MaxConnections    = 2048             // of clients, at one sidecar
	MaxOpsConnections = 256              // at --ops-addr
	reservedShare     = 8                // one in so many is for renewals, releases, probes
	waitReserved      = 1 * time.Second  // maximum wait on a reserved connection
	MaxStreams        = 1000             // open at one sidecar: holds and events
	MaxWatches        = 500              // open event streams and long polls
	MaxRunningCalls   = 1024             // calls of all pipelines that end by themselves
	MaxWaitingCalls   = 2048             // calls of all pipelines that wait in a queue
	MaxHeldCalls      = 16384            // locks that all pipelines hold
	MaxRunning        = 512              // calls of each kind of one pipeline that end by themselves
	minRunning        = 16               // renewals and releases of one pipeline, above MaxRunningCalls
	maxLine           = 16 << 10         // of a pipeline, in bytes
	linesAtOnce       = 16               // that one pipeline begins before others have their turn
	endsAtOnce        = 64               // holds of a pipeline that end at the same time
	leaveWithin       = 2 * time.Second  // for a pipeline to tell the group that it has left its holds
	sameValidity      = 10               // milliseconds by which holds in one group of an answer may differ
	StreamWrite       = 5 * time.Second  // for a client to receive one frame
	// StateWrite is the time for a client to receive a whole state, which stays in memory. Slower
	// clients are disconnected.
	StateWrite       = 30 * time.Second
	lookForHangUp    = time.Second      // interval of checks for a disconnect while a request waits
	HoldAliveEvery   = 5 * time.Second  // longest pause on a hold stream; TTL/3 if shorter
	EventsAliveEvery = 15 * time.Second // longest pause on an event stream, and on a pipeline
	relayAnswer      = 3 * time.Second  // for a member to start a relayed event stream
	// relaySilence is the longest pause in a relayed stream. Then the member is treated as failed.
	relaySilence      = EventsAliveEvery + 5*time.Second
	relayStale        = 5 * time.Second  // replica age at which a member ends relayed streams
	relayBuffer       = 16 << 10         // buffer size for relaying, in bytes
	SilentPeer        = 15 * time.Second // TCP timeout for a client's machine that does not answer
	maxStateFrame     = 128 << 10        // of the names in one frame of a state, whose JSON is about twice as large
	RetryAfterDefault = 1 * time.Second  // default for Retry-After
	RetryAfterMost    = 15 * time.Second // maximum for Retry-After if the time is uncertain
	maxQuoted         = 64               // bytes of the caller's input that an error may contain
	maxKeptBody       = 4 << 10          // a larger body takes room, and is not kept while its request waits
	maxKeptFrame      = 64 << 10         // the buffer of a larger frame is not kept by its stream
)

// Defaults for requests.
const (
	DefaultTTL   = 15 * time.Second
	DefaultLimit = 1
)

// MaxInteger is the maximum for tokens and indexes. Larger integers are not exact in JSON decoders
// that use doubles.
const MaxInteger = 1<<53 - 1
