package clientconn

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
)

const (
	// MaxHeaderLines is the number of header lines that a request may always have. A request with more may fail with 400.
	MaxHeaderLines = 100
	// maxReadAheadBytes limits how much is read at a time into net/http's buffer, and so by how much a request can exceed
	// MaxHeaderLines.
	maxReadAheadBytes = 512
	// httpReadBufferBytes is the size of that buffer. A larger read is for a request body, and does not go past its end.
	httpReadBufferBytes = 4096
)

var errTooManyHeaderLines = errors.New("too many header lines")

// headerLimiter enforces MaxHeaderLines on a connection. Headers are parsed before their caller is known, so no budget
// covers them yet, and their memory depends on their number as well as their size.
type headerLimiter struct {
	enabled  atomic.Bool // false if no further request can arrive, and for the socket beneath TLS
	inHeader atomic.Bool
	lines    atomic.Int64
}

// headerLimiterOf returns the limiter of a connection. It has no effect unless the connection is from this package.
func headerLimiterOf(conn any) *headerLimiter {
	switch c := conn.(type) {
	case *closeTrackingConn:
		return &c.headers
	case *TLSConn:
		return &c.headers
	}
	return new(headerLimiter)
}

// LimitHeaderLines makes s tell its connections where each header begins and ends.
func LimitHeaderLines(s *http.Server) {
	connState := s.ConnState
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew || state == http.StateIdle {
			l := headerLimiterOf(c)
			l.enabled.Store(true)
			l.inHeader.Store(true)
			l.lines.Store(0)
		}
		if connState != nil {
			connState(c, state)
		}
	}
	handler := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		headerLimiterOf(r.Context().Value(connContextKey{})).inHeader.Store(false)
		handler.ServeHTTP(w, r)
	})
}

// read reads from conn. It fails only if the server asks for more of a header that has too many lines already, because
// until then the lines may belong to the body.
func (l *headerLimiter) read(conn io.ReadCloser, b []byte) (int, error) {
	// net/http reads a single byte to detect a disconnect, and may do so before it calls the handler.
	if !l.enabled.Load() || len(b) == 1 || len(b) > httpReadBufferBytes {
		return conn.Read(b)
	}
	if l.inHeader.Load() && l.lines.Load() > 1+MaxHeaderLines { // the first is the request line
		return 0, errTooManyHeaderLines
	}
	n, err := conn.Read(b[:min(len(b), maxReadAheadBytes)])
	if l.inHeader.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		_ = conn.Close() // net/http would parse half a line, and reject a valid request with 400
	}
	l.lines.Add(int64(bytes.Count(b[:n], []byte("\n"))))
	return n, err
}

// DisableHeaderLimit turns off the limit on a request's connection, on which no further request may arrive.
func DisableHeaderLimit(ctx context.Context) {
	headerLimiterOf(FromContext(ctx)).enabled.Store(false)
}
