package api

// ProblemType is the prefix of the Type of every [Problem], and is followed by the error code. The type is an
// identifier, not a URL that can be fetched.
const ProblemType = "urn:sidelock:problem:"

// Problem is the body of an error response, a problem document (RFC 9457).
type Problem struct {
	Type        string        `json:"type"`
	Code        string        `json:"code"` // one of the error code constants
	Title       string        `json:"title"`
	Status      int           `json:"status"`
	Retryable   bool          `json:"retryable"`
	Detail      string        `json:"detail"`
	Param       string        `json:"param,omitzero"`
	Lease       string        `json:"lease,omitzero"` // lease ID with which to retry the request
	QueueLength *int          `json:"queue_length,omitzero"`
	Holders     []Holder      `json:"holders,omitzero"`
	Reason      string        `json:"reason,omitzero"` // why the lease is no longer valid
	EndedAgo    *Milliseconds `json:"ended_ago_ms,omitzero"`
	Why         string        `json:"why,omitzero"`     // message given with a forced release
	Version     uint64        `json:"version,omitzero"` // current version after a version mismatch; zero if there is no value
	// Deleted reports that the value was deleted during the caller's grant. Version then identifies the deletion.
	Deleted bool `json:"deleted,omitzero"`
}

// Error codes. openapi.yaml lists the HTTP status of each.
const (
	InvalidRequest       = "invalid_request"
	InvalidName          = "invalid_name"
	InvalidTTL           = "invalid_ttl"
	InvalidWait          = "invalid_wait"
	InvalidLease         = "invalid_lease"
	InvalidLimit         = "invalid_limit"
	InvalidMode          = "invalid_mode"
	InvalidOwner         = "invalid_owner"
	InvalidRound         = "invalid_round"
	InvalidMetadata      = "invalid_metadata"
	InvalidValue         = "invalid_value"
	InvalidToken         = "invalid_token"
	InvalidReason        = "invalid_reason"
	InvalidConsistency   = "invalid_consistency"
	Unauthenticated      = "unauthenticated"
	Forbidden            = "forbidden"
	HostNotAllowed       = "host_not_allowed"
	CrossOrigin          = "cross_origin"
	NotFound             = "not_found"
	NoSuchMember         = "no_such_member"
	NoValue              = "no_value"
	MethodNotAllowed     = "method_not_allowed"
	NotHolder            = "not_holder"
	TokenRequired        = "token_required"
	NotAMember           = "not_a_member"
	LastVoter            = "last_voter"
	NoMajorityLeft       = "no_majority_left"
	LeaseEnded           = "lease_ended"
	StaleToken           = "stale_token"
	ValueChanged         = "value_changed"
	BodyTooLarge         = "body_too_large"
	UnsupportedMediaType = "unsupported_media_type"
	LeaseMismatch        = "lease_mismatch"
	LockHeld             = "lock_held"
	WaitTimeout          = "wait_timeout"
	RoundDone            = "round_done"
	RoundFailed          = "round_failed"
	TooManyWaiters       = "too_many_waiters"
	TooManyLeases        = "too_many_leases"
	QuotaExceeded        = "quota_exceeded"
	ValuesFull           = "values_full"
	SidecarFull          = "sidecar_full"
	Overloaded           = "overloaded"
	Internal             = "internal"
	NoLeader             = "no_leader"
	NoQuorum             = "no_quorum"
	NotReady             = "not_ready"
	Draining             = "draining"
	NotLeading           = "not_leading"
	OutcomeUnknown       = "outcome_unknown" // retry the request with the same lease ID
)

// Index is the response to GET /.
type Index struct {
	Service string `json:"service"` // always "sidelock"
	Version string `json:"version"`
	Node    string `json:"node"`
	Docs    string `json:"docs"`
	Try     string `json:"try"`
	Calls   []Call `json:"calls"`
}

// Call describes one API endpoint.
type Call struct {
	Method string   `json:"method"`
	Path   string   `json:"path"`
	Does   string   `json:"does"`
	Params []string `json:"params"` // parameters that the sidecar accepts
}

// Live is the response to /livez.
type Live struct {
	Live bool `json:"live"` // always true
}

// Ready is the response to /readyz.
type Ready struct {
	Ready bool `json:"ready"` // always true
}
