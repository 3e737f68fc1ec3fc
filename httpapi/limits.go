package httpapi

import (
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Limits on requests and connections.
const (
	MaxBodyBytes = 64 << 10 // size of a request body
	// MaxValueBodyBytes is the size limit of a body that carries a lock's value. JSON may need six bytes to encode
	// one, as in \u0000.
	MaxValueBodyBytes         = 6*lease.MaxLockValueBytes + 4<<10
	MaxHeaderBytes            = 16 << 10         // request line and headers
	HeaderTimeout             = 5 * time.Second  // for a client to send the headers
	ReadTimeout               = 10 * time.Second // for a client to send a whole request
	IdleTimeout               = 2 * time.Minute  // between requests on a connection
	ResponseWriteTimeout      = 5 * time.Second  // for a client to receive a response, or one write of it
	LargeResponseBytes        = 32 << 10         // larger responses get LargeResponseWriteTimeout
	LargeResponseWriteTimeout = 30 * time.Second // for a client to receive a large response
	// MaxInFlightBytes limits the total size of the large responses and frames that clients are receiving. When it is
	// exceeded, the slowest client is disconnected.
	MaxInFlightBytes     = 16 << 20
	listReservationBytes = 4 << 20  // reserved for a response of unknown size, such as a list
	BodyBudgetBytes      = 8 << 20  // total size of large request bodies in memory
	WriteBudgetBytes     = 8 << 20  // total size of lock values waiting to be stored
	MaxUnsentBytes       = 32 << 10 // buffered by the kernel when the client's receive window is full
	// MaxUnreadBytes is how much the kernel buffers of what a client sends ahead, such as further requests while one
	// is blocking. The kernel may use twice as much memory.
	MaxUnreadBytes = 8 << 10
	maxBytesAhead  = MaxUnreadBytes / 2 // a blocking request is canceled if its client sends more
	// RequestTimeout is the time allowed for one request, in addition to the requested wait. It includes internal
	// retries while there is no Raft leader.
	RequestTimeout          = 5 * time.Second
	RemoveTimeout           = 15 * time.Second // to remove a member and possibly replace it
	MaxConnections          = 2048             // client connections per sidecar
	MaxOpsConnections       = 256              // connections to --ops-addr
	reservedDivisor         = 8                // 1/n of the slots are reserved for renewals, releases and probes
	maxWaitOverLimit        = 1 * time.Second  // maximum wait on a reserved connection
	MaxStreams              = 1000             // open streams per sidecar
	MaxWatches              = 500              // open event streams and blocking queries
	MaxRunningRequests      = 1024             // non-blocking requests across all pipelines
	MaxWaitingRequests      = 2048             // queued requests across all pipelines
	MaxPipelineHolds        = 16384            // locks held across all pipelines
	MaxRunningPerPipeline   = 512              // non-blocking requests of each class in one pipeline
	minRunningPerPipeline   = 16               // renewals and releases per pipeline beyond MaxRunningRequests
	maxLineBytes            = 16 << 10         // size of one pipelined request
	linesPerYield           = 16               // requests that a pipeline starts before it yields the CPU
	maxConcurrentHoldCloses = 64               // holds that a pipeline closes concurrently
	detachTimeout           = 2 * time.Second  // for a pipeline to report its detached holds to the cluster
	validityToleranceMillis = 10               // spread of the validities that are reported together
	StreamWriteTimeout      = 5 * time.Second  // for a client to receive one frame
	// StateWriteTimeout is the time allowed for a client to receive the whole initial state of an event stream, which
	// stays in memory meanwhile. Slower clients are disconnected.
	StateWriteTimeout       = 30 * time.Second
	disconnectPollInterval  = time.Second      // between disconnect checks while a request blocks
	HoldKeepAliveInterval   = 5 * time.Second  // maximum idle time on a hold stream, or TTL/3 if shorter
	EventsKeepAliveInterval = 15 * time.Second // maximum idle time on an event stream or pipeline
	relayResponseTimeout    = 3 * time.Second  // for a member to start a relayed event stream
	// relayIdleTimeout is how long a relayed stream may be idle before the member is considered to have failed.
	relayIdleTimeout       = EventsKeepAliveInterval + 5*time.Second
	relayMaxStaleness      = 5 * time.Second  // replica staleness at which a member closes relayed streams
	relayBufferSize        = 16 << 10         // bytes
	DeadPeerTimeout        = 15 * time.Second // TCP timeout for an unreachable client host
	maxStateFrameBytes     = 128 << 10        // resource data per state frame; its JSON is about twice as large
	DefaultRetryAfter      = 1 * time.Second  // default Retry-After
	MaxRetryAfter          = 15 * time.Second // cap on Retry-After when the time is uncertain
	maxQuotedBytes         = 64               // caller input that an error message may quote
	maxSmallBodyBytes      = 4 << 10          // larger bodies reserve memory and are not retained while blocking
	maxRetainedBufferBytes = 64 << 10         // streams do not reuse larger frame buffers
)

// Defaults for requests.
const (
	DefaultTTL   = 15 * time.Second
	DefaultLimit = 1
)

// MaxInteger is the maximum for tokens and indexes. Larger integers are not exact in JSON decoders
// that use doubles.
const MaxInteger = 1<<53 - 1
