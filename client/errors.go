package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/api"
)

// Errors that programs branch on with errors.Is. [*Error] and [*LostError] have the details, for
// errors.As.
var (
	// ErrHeld means that others have the lock, and that the call does not wait or its context has
	// ended (lock_held, wait_timeout).
	ErrHeld = errors.New("held by others")
	// ErrRoundDone means that somebody has done the round (round_done), so there is nothing to do.
	ErrRoundDone = errors.New("the round is done")
	// ErrRoundFailed means that the round has failed, or its holder was lost, and that it may not run
	// again (round_failed).
	ErrRoundFailed = errors.New("the round has failed")
	// ErrLost means that the lock or leadership is no longer held (not_holder, lease_ended, or a
	// [*LostError]). Stop the work.
	ErrLost = errors.New("no longer held")
	// ErrStaleToken means that no current holder has this token.
	ErrStaleToken = errors.New("stale token")
	// ErrUnavailable means that no sidecar could serve the call before its retries ended: none
	// answered, or the status was 502, 503 or 504. The same call may succeed later.
	ErrUnavailable = errors.New("unavailable")
	// ErrOutcomeUnknown means that the call may have had its effect. A sidecar said so, or the
	// connection broke or the context ended before there was an answer. A lease that nobody uses
	// expires. Test for it first: the error also matches the result of the last attempt, such as
	// [ErrStaleToken], which the call's own earlier attempt may have caused.
	ErrOutcomeUnknown = errors.New("the call may have had its effect")
	// ErrTooMany means that a limit of the sidecar or its group is reached (429).
	ErrTooMany = errors.New("too many at once")
	// ErrForbidden means that the caller may not make this call, or not through this listener (401,
	// 403).
	ErrForbidden = errors.New("forbidden")
	// ErrInvalid means that the request itself is wrong (400, 404, 405, 413, 415, 422). Do not
	// retry it.
	ErrInvalid = errors.New("invalid request")
	// ErrNotSidelock means that the answer does not follow sidelock's API.
	ErrNotSidelock = errors.New("the answer does not follow sidelock's API")
	// ErrReleased is the cause of the context of a [Lock], a [Leadership] or a [Session] after its
	// Release.
	ErrReleased = errors.New("released by its holder")
)

// Error is a refusal by a sidecar.
type Error struct {
	Code       string        // such as "lock_held"; "" if the answer did not come from a sidecar
	Status     int           // of HTTP, such as 423
	Reason     string        // why the lease has ended, as in a [LostError]; or ""
	Why        string        // why an administrator ended it; or ""
	Detail     string        // what to do, for people
	Holders    []Holder      // who has the lock, without metadata
	Version    uint64        // present version of a value that has changed; 0: there is none
	Deleted    bool          // the value was deleted during the caller's grant, and Version is that of the deletion
	RetryAfter time.Duration // that the sidecar asked for

	call, title string // for the text
	endedAgo    time.Duration
}

func errorCode(err error) string {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.Code
	}
	return ""
}

// Error returns a text that names the call, the cause and what to do.
func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "sidelock: %s: %s", e.call, e.title)
	if e.Code != "" {
		fmt.Fprintf(&b, " (%s)", e.Code)
	}
	switch {
	case len(e.Holders) > 0:
		fmt.Fprintf(&b, ": by %s for %s", e.Holders[0].Owner, e.Holders[0].HeldFor)
		if len(e.Holders) > 1 {
			fmt.Fprintf(&b, ", and %d more", len(e.Holders)-1)
		}
	case e.Reason != "":
		fmt.Fprintf(&b, ": %s", e.Reason)
		if e.endedAgo > 0 {
			fmt.Fprintf(&b, " %s ago", e.endedAgo)
		}
		if e.Why != "" {
			fmt.Fprintf(&b, ": %s", e.Why)
		}
	case e.Detail != "":
		fmt.Fprintf(&b, ": %s", e.Detail)
	}
	return b.String()
}

// The errors that an [*Error] matches, by its code and by its status.
var (
	errorOfCode = map[string]error{
		"":                 ErrNotSidelock,
		api.LockHeld:       ErrHeld,
		api.WaitTimeout:    ErrHeld,
		api.RoundDone:      ErrRoundDone,
		api.RoundFailed:    ErrRoundFailed,
		api.NotHolder:      ErrLost,
		api.LeaseEnded:     ErrLost,
		api.StaleToken:     ErrStaleToken,
		api.OutcomeUnknown: ErrOutcomeUnknown,
	}
	errorOfStatus = map[int]error{
		400: ErrInvalid, 404: ErrInvalid, 405: ErrInvalid, 413: ErrInvalid, 415: ErrInvalid, 422: ErrInvalid,
		401: ErrForbidden, 403: ErrForbidden,
		429: ErrTooMany,
		502: ErrUnavailable, 503: ErrUnavailable, 504: ErrUnavailable,
	}
)

// Is makes errors.Is work with the errors of this package.
func (e *Error) Is(target error) bool {
	return target != nil && (target == errorOfCode[e.Code] || target == errorOfStatus[e.Status])
}

// invalid returns the error for a request that the client refuses before it sends anything.
func invalid(call, code, detail string) *Error {
	return refusal(call, api.Problem{Status: http.StatusBadRequest, Code: code, Title: "Request is not valid", Detail: detail})
}

// refusal returns the Error for a problem document. It leaves out the lease ID, which is a secret.
func refusal(call string, p api.Problem) *Error {
	e := &Error{Code: p.Code, Status: p.Status, Reason: p.Reason, Why: p.Why, Detail: p.Detail, Version: p.Version,
		Deleted: p.Deleted, call: call, title: p.Title}
	if p.EndedAgo != nil {
		e.endedAgo = p.EndedAgo.Duration()
	}
	for _, h := range p.Holders {
		e.Holders = append(e.Holders, holder(h))
	}
	return e
}

// Reasons of a [LostError] on which this package relies.
const (
	reasonExpired      = "expired"
	reasonReleased     = "released"
	reasonDisconnected = "disconnected"
	reasonForced       = "forced"
	reasonDeadline     = "deadline"
)

// LostError is the cause of the context of a [Lock] or a [Leadership] that is lost, and of a
// [Session] with such a lock. It matches [ErrLost].
//
// Reason is one of these, or one that a newer sidecar adds:
//
//	deadline          no sidecar confirmed it before the safe deadline; it may still be held for a while
//	expired           it was not renewed in time; Why may say more
//	forced            an administrator ended it; Why has the reason
//	released          somebody released it with its lease ID
//	disconnected      the connection was closed
//	cluster_replaced  another group has replaced this one
//	stale_sidecar     the sidecar has stopped, because its data is an old copy, or its group was replaced
type LostError struct {
	Kind   Kind
	Name   string // several locks at once have commas between them
	Token  uint64
	Reason string
	Why    string
}

// Error returns a text that says what was lost and why.
func (e *LostError) Error() string {
	what := fmt.Sprintf("%s %s (token %d)", e.Kind, e.Name, e.Token)
	switch {
	case e.Reason == reasonDeadline:
		return fmt.Sprintf("sidelock: %s is in doubt: no word from the sidecar until the safe deadline", what)
	case e.Why != "":
		return fmt.Sprintf("sidelock: %s is lost: %s: %s", what, e.Reason, e.Why)
	}
	return fmt.Sprintf("sidelock: %s is lost: %s", what, e.Reason)
}

// Is matches [ErrLost].
func (e *LostError) Is(target error) bool { return target == ErrLost }

// unreachable is the error of an attempt without an answer, or with an incomplete one. The call may
// have had its effect.
type unreachable struct {
	call string
	err  error
}

func (e *unreachable) Error() string {
	why := "no sidecar answers"
	switch {
	case tlsAdvice(e.err) != "":
		why = tlsAdvice(e.err)
	case dialFailed(e.err):
	case timedOut(e.err):
		why = "the sidecar takes connections and does not answer"
	case errors.Is(e.err, io.EOF), errors.Is(e.err, io.ErrUnexpectedEOF), errors.Is(e.err, syscall.ECONNRESET):
		why = "the sidecar ended the connection"
	}
	return fmt.Sprintf("sidelock: %s: %s: %v", e.call, why, e.err)
}

func dialFailed(err error) bool {
	var op *net.OpError
	var dns *net.DNSError
	return errors.As(err, &op) && op.Op == "dial" || errors.As(err, &dns)
}

// timedOut reports whether the attempt failed only because of a timeout.
func timedOut(err error) bool {
	var timed interface{ Timeout() bool }
	return errors.Is(err, errTimeout) || errors.As(err, &timed) && timed.Timeout()
}

// tlsAdvice returns advice for a TLS error, or "" for other errors.
func tlsAdvice(err error) string {
	var certificate *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &certificate):
		return "the sidecar's certificate is not trusted here"
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, &record):
		return "what answered does not speak TLS; if it is the sidecar, its address begins with http://"
	}
	return ""
}

func (e *unreachable) Is(target error) bool { return target == ErrUnavailable && !misconfigured(e.err) }

func (e *unreachable) Unwrap() error { return e.err }

// errTimeout is the error of an attempt that timed out, and the cause of the contexts that this
// package ends. It is not context.DeadlineExceeded, which stands for the caller's own context.
var errTimeout = errors.New("it is stopped, or hangs")

// errNoAnswer is the error of a call whose context ended before any sidecar answered.
var errNoAnswer = errors.New("nothing came in time")

// notSidelock returns the error for an answer that does not follow sidelock's API.
func notSidelock(call, what string) error {
	return fmt.Errorf("sidelock: %s: %w (%s)", call, ErrNotSidelock, what)
}

// markOutcomeUnknown makes err match [ErrOutcomeUnknown].
func markOutcomeUnknown(err error) error {
	if errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w; %w", err, ErrOutcomeUnknown)
}

// contextError returns the error of a call whose context has ended. last is the error of the last
// attempt, if any. It is the whole error if this package ended the context.
func contextError(ctx context.Context, call string, last error) error {
	switch cause := context.Cause(ctx); {
	case cause == errTimeout && last != nil:
		return last
	case cause == errTimeout:
		return &unreachable{call, cause}
	case last == nil:
		return fmt.Errorf("sidelock: %s: %w", call, cause)
	default:
		return &interrupted{call, cause, last}
	}
}

// interrupted is the error of a call whose context ended after failed attempts.
type interrupted struct {
	call        string
	cause, last error
}

// Error returns a text that names the call once.
func (e *interrupted) Error() string {
	last := strings.TrimPrefix(e.last.Error(), "sidelock: "+e.call+": ")
	return fmt.Sprintf("sidelock: %s: %v; until then: %s", e.call, e.cause, last)
}

func (e *interrupted) Unwrap() []error { return []error{e.cause, e.last} }
