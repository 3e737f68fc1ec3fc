package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/dialerr"
)

// Sentinel errors for use with errors.Is. For details, use errors.As with [*Error] or [*LostError].
var (
	// ErrHeld indicates that a lock could not be acquired because another client holds it. TryLock returns it
	// immediately. Lock returns it if its context is done while it is known to be waiting in the queue. The corresponding
	// API error codes are lock_held and wait_timeout.
	ErrHeld = errors.New("held by another client")
	// ErrRoundDone indicates that the round has already completed successfully, so there is nothing to do. The
	// corresponding API error code is round_done.
	ErrRoundDone = errors.New("round is already done")
	// ErrRoundFailed indicates that a round has used up all of its attempts without succeeding. Each attempt either
	// failed or lost the lock. The corresponding API error code is round_failed.
	ErrRoundFailed = errors.New("round has failed")
	// ErrRoundConflict indicates that the request conflicts with the lock's rounds, so the job was not run and must not
	// be assumed to be done. See [RoundOptions].Job, Schedule, RetryWindow and Rerun for the causes. The corresponding
	// API error code is round_conflict.
	ErrRoundConflict = errors.New("conflicts with the lock's rounds")
	// ErrLost indicates that the lock or leadership is no longer held, so the caller must stop its work. It matches
	// every [*LostError], and the API error codes not_holder and lease_ended.
	ErrLost = errors.New("no longer held")
	// ErrStaleToken indicates that the fencing token does not belong to a current holder.
	ErrStaleToken = errors.New("stale token")
	// ErrUnavailable indicates that no sidecar could serve the request before the client stopped retrying: none
	// responded, the status was 502, 503 or 504, or a certificate was outside its validity period or no longer trusted.
	// The same request may succeed later.
	ErrUnavailable = errors.New("unavailable")
	// ErrOutcomeUnknown indicates that the request may have taken effect. Either a sidecar reported an unknown outcome,
	// or no response arrived before the connection broke or the context was done. If the request created a lease, that
	// lease expires on its own.
	//
	// Test for ErrOutcomeUnknown first, because an error that matches it may also match the sentinel error of the last
	// attempt. For example, a retry can fail with [ErrStaleToken] precisely because the first attempt succeeded.
	ErrOutcomeUnknown = errors.New("the request may have taken effect")
	// ErrTooManyRequests indicates that the sidecar or its cluster has reached a limit (429).
	ErrTooManyRequests = errors.New("limit exceeded")
	// ErrForbidden indicates that the caller is not authorized to make this request, or to make it on this listener
	// (401, 403).
	ErrForbidden = errors.New("forbidden")
	// ErrInvalid indicates that the request is invalid (400, 404, 405, 413, 415, 422) and should not be retried.
	// [Error].Param names the invalid parameter, if there is one.
	ErrInvalid = errors.New("invalid request")
	// ErrUnexpectedResponse indicates that the response does not conform to the sidelock API.
	ErrUnexpectedResponse = errors.New("response does not conform to the sidelock API")
	// ErrReleased is the context cause of a [Lock], [Leadership] or [LockGroup] that has been released.
	ErrReleased = errors.New("released by its holder")
)

// Error is an error response from a sidecar.
type Error struct {
	Code       string        // error code, such as "lock_held"; empty if the response was not from a sidecar
	Status     int           // HTTP status code, such as 423
	Param      string        // the parameter that caused the error, if any, spelled as in the HTTP API, such as "max_hold"
	Reason     string        // why the lease is no longer valid, if applicable; see [LostError]
	Message    string        // the administrator's message for a force release, if any
	Detail     string        // human-readable advice
	Holders    []Holder      // current holders of the lock, without metadata
	Version    uint64        // current version of the value after a version mismatch; zero if there is no value
	Deleted    bool          // the value was deleted during the caller's grant; Version identifies the deletion
	RetryAfter time.Duration // delay requested by the sidecar

	op, title string // used in the error message
	endedAgo  time.Duration
	permanent bool // this sidecar will never serve the request, although another one may
}

// errorCode returns the API error code of err, or "" if err is not an error response.
func errorCode(err error) string {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		return apiErr.Code
	}
	return ""
}

// errorReason returns the reason of err, or "" if err is not an error response.
func errorReason(err error) string {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		return apiErr.Reason
	}
	return ""
}

// Error returns a message that describes the operation, the cause and any advice.
func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "sidelock: %s: %s", e.op, e.title)
	if e.Code != "" && e.Code != e.title {
		fmt.Fprintf(&b, " (%s)", e.Code)
	}
	switch {
	case len(e.Holders) > 0:
		fmt.Fprintf(&b, ": held by %s for %s", e.Holders[0].Owner, e.Holders[0].HeldFor)
		if len(e.Holders) > 1 {
			fmt.Fprintf(&b, ", and %d more", len(e.Holders)-1)
		}
	case e.Reason != "":
		fmt.Fprintf(&b, ": %s", e.Reason)
		if e.endedAgo > 0 {
			fmt.Fprintf(&b, " %s ago", e.endedAgo)
		}
		if e.Message != "" {
			fmt.Fprintf(&b, ": %s", e.Message)
		}
	case e.Detail != "":
		fmt.Fprintf(&b, ": %s", e.Detail)
	}
	return b.String()
}

// These maps give the sentinel errors that an [*Error] matches.
var (
	sentinelByCode = map[string]error{
		"":                     ErrUnexpectedResponse,
		api.CodeLockHeld:       ErrHeld,
		api.CodeWaitTimeout:    ErrHeld,
		api.CodeRoundDone:      ErrRoundDone,
		api.CodeRoundFailed:    ErrRoundFailed,
		api.CodeRoundConflict:  ErrRoundConflict,
		api.CodeNotHolder:      ErrLost,
		api.CodeLeaseEnded:     ErrLost,
		api.CodeStaleToken:     ErrStaleToken,
		api.CodeOutcomeUnknown: ErrOutcomeUnknown,
	}
	sentinelByStatus = map[int]error{
		400: ErrInvalid, 404: ErrInvalid, 405: ErrInvalid, 413: ErrInvalid, 415: ErrInvalid, 422: ErrInvalid,
		401: ErrForbidden, 403: ErrForbidden,
		429: ErrTooManyRequests,
		502: ErrUnavailable, 503: ErrUnavailable, 504: ErrUnavailable,
	}
)

// Is reports whether target is the sentinel error for e's code or status.
func (e *Error) Is(target error) bool {
	return target != nil && (target == sentinelByCode[e.Code] || target == sentinelByStatus[e.Status])
}

// newInvalidError returns the error for a request that fails client-side validation. param may be empty.
func newInvalidError(op, param, detail string) *Error {
	return errorFromProblem(op, api.Problem{
		Status: http.StatusBadRequest,
		Code:   api.CodeInvalidRequest,
		Param:  param,
		Title:  "invalid request",
		Detail: detail,
	})
}

// errorFromProblem converts a problem document to an Error. It omits the lease ID, which is a secret.
func errorFromProblem(op string, p api.Problem) *Error {
	e := &Error{
		Code:    p.Code,
		Status:  p.Status,
		Param:   p.Param,
		Reason:  p.Reason,
		Message: p.Message,
		Detail:  p.Detail,
		Version: p.Version,
		Deleted: p.Deleted,
		op:      op,
		title:   p.Title,
	}
	if p.EndedAgo != nil {
		e.endedAgo = p.EndedAgo.Duration()
	}
	for _, h := range p.Holders {
		e.Holders = append(e.Holders, holderFromAPI(h))
	}
	return e
}

// The values of [LostError].Reason that this package sets or checks for.
const (
	reasonExpired         = "expired"
	reasonReleased        = "released"
	reasonDisconnected    = "disconnected"
	reasonForceReleased   = "force_released"
	reasonTransferred     = "transferred"
	reasonDeadline        = "deadline"
	reasonClientSilent    = "client_silent"
	reasonMaxHoldExceeded = "max_hold_exceeded"
)

// LostError is the context cause of a [Lock] or [Leadership] that has been lost, and of any [LockGroup] that contains a
// lost lock. It matches [ErrLost].
//
// Reason is one of the following, although newer sidecars may add others:
//
//	deadline          no sidecar confirmed the lease before the safe deadline; it may still be held briefly
//	expired           the lease was not renewed in time, or the cluster no longer knows the cause; see Message
//	force_released    an administrator force-released it; Message has their explanation, unless it was immediate
//	transferred       an administrator transferred the leadership; stop the work gracefully, and then call Release
//	released          another caller released it using its lease ID
//	disconnected      the connection was closed
//	client_silent     the sidecar received nothing from this process for MaxSilence, probably because it was frozen
//	max_hold_exceeded it was held for MaxHold; it remains held until Release or until the lease expires
//	cluster_replaced  the cluster was replaced by another one
//	stale_node        the sidecar stopped because its data is an old copy or its cluster was replaced
type LostError struct {
	Kind    Kind
	Name    string // comma-separated for locks acquired together
	Token   uint64
	Reason  string
	Message string // details, if any; for "deadline", why the latest attempt to renew has failed
}

// Error returns a message that describes what was lost and why.
func (e *LostError) Error() string {
	what := fmt.Sprintf("%s %s (token %d)", e.Kind, e.Name, e.Token)
	text := fmt.Sprintf("sidelock: %s is lost: %s", what, e.Reason)
	switch e.Reason {
	case reasonDeadline:
		text = fmt.Sprintf("sidelock: %s is considered lost: no sidecar confirmed the lease before the safe deadline", what)
	case reasonTransferred:
		return fmt.Sprintf("sidelock: %s is being transferred to another candidate", what)
	}
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// Is reports whether target is [ErrLost].
func (e *LostError) Is(target error) bool { return target == ErrLost }

// unreachableError reports that an attempt received no response, or an incomplete one. The request may have taken
// effect.
type unreachableError struct {
	op  string
	err error
}

func (e *unreachableError) Error() string {
	msg := "sidecar is unreachable"
	switch {
	case tlsErrorHint(e.err) != "":
		msg = tlsErrorHint(e.err)
	case dialerr.Is(e.err):
	case errors.Is(e.err, errNoResponse): // the sidecar may be waiting for a Raft leader
		msg = "sidecar or cluster is unavailable"
	case isTimeout(e.err):
		msg = "sidecar accepts connections but is not responding"
	case errors.Is(e.err, io.EOF), errors.Is(e.err, io.ErrUnexpectedEOF), errors.Is(e.err, syscall.ECONNRESET):
		msg = "sidecar closed the connection"
	}
	return fmt.Sprintf("sidelock: %s: %s: %v", e.op, msg, e.err)
}

// isTimeout reports whether err was caused by a timeout.
func isTimeout(err error) bool {
	var timed interface{ Timeout() bool }
	return errors.Is(err, errTimeout) || errors.As(err, &timed) && timed.Timeout()
}

// tlsErrorHint returns advice for a TLS error, or "" for any other error.
func tlsErrorHint(err error) string {
	var certificate *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	switch {
	case isCertificateExpired(err):
		return "sidecar's certificate is outside its validity period"
	case errors.As(err, &certificate):
		return "sidecar's certificate is not trusted"
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, &record):
		return "server does not support TLS; if it is the sidecar, use an http:// address"
	}
	return ""
}

// isCertificateExpired reports whether the sidecar's certificate has expired or is not yet valid.
func isCertificateExpired(err error) bool {
	var invalid x509.CertificateInvalidError
	return errors.As(err, &invalid) && invalid.Reason == x509.Expired
}

func (e *unreachableError) Is(target error) bool {
	return target == ErrUnavailable && (!isPermissionOrTLSError(e.err) || isCertificateExpired(e.err))
}

func (e *unreachableError) Unwrap() error { return e.err }

// errTimeout is returned for an attempt that timed out. It is also the context cause when one of this package's own
// timeouts expires. It is distinct from context.DeadlineExceeded, which is reserved for the caller's own context.
var errTimeout = errors.New("request timed out")

// errNoResponse reports that a call's context was done before any sidecar responded.
var errNoResponse = errors.New("no response received in time")

// unexpectedResponseError returns the error for a response that does not conform to the sidelock API.
func unexpectedResponseError(op, detail string) error {
	return fmt.Errorf("sidelock: %s: %w (%s)", op, ErrUnexpectedResponse, detail)
}

// wrapOutcomeUnknown wraps err so that it matches [ErrOutcomeUnknown].
func wrapOutcomeUnknown(err error) error {
	if errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w; %w", err, ErrOutcomeUnknown)
}

// contextError returns the error for a call whose context is done. last is the error of the last attempt, if any.
//
// Normally the result combines the context's cause with the last attempt's error. The cause is omitted if it is one of
// this package's own timeouts, which would mean nothing to the caller.
func contextError(ctx context.Context, op string, last error) error {
	switch cause := context.Cause(ctx); {
	case cause == errTimeout && last != nil:
		return last
	case cause == errTimeout:
		return &unreachableError{op, cause}
	case last == nil:
		return fmt.Errorf("sidelock: %s: %w", op, cause)
	default:
		return &interruptedError{op, cause, last}
	}
}

// interruptedError reports that a call's context was done after one or more failed attempts.
type interruptedError struct {
	op             string
	cause, lastErr error
}

// Error returns the cause followed by the last error. It strips the operation from the last error to avoid repeating
// it.
func (e *interruptedError) Error() string {
	last := strings.TrimPrefix(e.lastErr.Error(), "sidelock: "+e.op+": ")
	return fmt.Sprintf("sidelock: %s: %v; last error: %s", e.op, e.cause, last)
}

func (e *interruptedError) Unwrap() []error { return []error{e.cause, e.lastErr} }
