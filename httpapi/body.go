package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/httpapi/bind"
	"github.com/sidelock/sidelock/lease"
)

const (
	// MaxBodyBytes is the maximum size of an ordinary request body.
	MaxBodyBytes = 64 << 10
	// MaxValueBodyBytes is the maximum size of a body that carries a lock's value. JSON may need six bytes for each
	// byte of the value, as in \u0000.
	MaxValueBodyBytes = 6*lease.MaxLockValueBytes + 4<<10
	// maxSmallBodyBytes is the size of the largest body that is read without reserving memory first. A larger body is
	// also not kept in memory while its request blocks.
	maxSmallBodyBytes = bind.MaxRetainedBytes
)

// readBody reads the whole request body. A large body must first reserve memory. The reservation is kept until the
// body is decoded or, if it carries a lock's value, until the value is stored.
func readBody(c *gin.Context) ([]byte, *apierr.Problem) {
	req := requestOf(c)
	r := c.Request
	if req.route.ignoresBody() || req.route.handler.streamsBody {
		return nil, nil
	}
	maxBytes := int64(MaxBodyBytes)
	if req.route.largeBody {
		maxBytes = MaxValueBodyBytes
	}
	size := r.ContentLength
	var start []byte
	if size < 0 { // a chunked body is usually small too, and may be a renewal
		var err error
		if start, err = io.ReadAll(io.LimitReader(r.Body, maxSmallBodyBytes+1)); err != nil {
			closeConnAfterResponse(c)
			return nil, bodyErrToProblem(err)
		}
		if len(start) <= maxSmallBodyBytes {
			return start, nil
		}
		size = maxBytes
	}
	if size > maxSmallBodyBytes && size <= maxBytes {
		var p *apierr.Problem
		ctx, cancel := context.WithTimeout(r.Context(), ReadTimeout) // a disconnect goes unnoticed until the body is read
		defer cancel()
		if req.ticket.BodyMemory, p = req.ticket.Reserve(ctx, req.api.admission.Bodies, int(max(size, MaxBodyBytes))); p != nil {
			closeConnAfterResponse(c)
			return nil, p
		}
		control := responseController(c) // the eviction runs in another goroutine, which must not use c
		req.ticket.AllowEviction(req.ticket.BodyMemory, func() { _ = control.SetReadDeadline(time.Now()) })
		defer req.ticket.BodyMemory.DisableEviction()
	}
	body, p := readBodyLimited(c.Writer, r, start, maxBytes)
	req.ticket.ChargeThrottle(len(body))
	return body, p
}

// readBodyLimited reads a body of at most maxBytes. It always reads to EOF, because net/http watches a connection for
// a disconnect only after the whole body has been read. Blocking requests depend on that. start is the part that has
// already been read.
func readBodyLimited(w http.ResponseWriter, r *http.Request, start []byte, maxBytes int64) ([]byte, *apierr.Problem) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > maxBytes { // reject without reading: the client may be waiting for 100 Continue
		w.Header().Set("Connection", "close")
		return nil, bodyTooLargeProblem(maxBytes)
	}
	whole := r.Body
	if start != nil {
		whole = io.NopCloser(io.MultiReader(bytes.NewReader(start), r.Body))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, whole, maxBytes))
	if err != nil {
		w.Header().Set("Connection", "close")
		return nil, bodyErrToProblem(err)
	}
	return body, nil
}

func bodyErrToProblem(err error) *apierr.Problem {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return bodyTooLargeProblem(large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return apierr.InvalidRequest("", "timed out after %v reading the request", ReadTimeout)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return apierr.InvalidRequest("", "request body is shorter than its declared length")
	}
	return apierr.InvalidRequest("", "failed to read the request body")
}

func bodyTooLargeProblem(maxBytes int64) *apierr.Problem {
	return &apierr.Problem{
		Code:   api.CodeBodyTooLarge,
		Detail: fmt.Sprintf("request body exceeds the limit of %d bytes", maxBytes),
	}
}
