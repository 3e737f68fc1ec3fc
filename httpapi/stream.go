package httpapi

import (
	"net/http"
	"strings"
	"time"
)

// responseStream is a streaming response. It consists of frames, which are sent as newline-delimited JSON or as
// server-sent events. It is not safe for concurrent use.
type responseStream struct {
	req       *request
	sse       bool
	lastFrame time.Time // event streams only: when the last frame was sent

	staleness time.Duration // event streams only: replica staleness in the last keepalive frame
}

func (req *request) openStream(index uint64) *responseStream {
	s := &responseStream{req: req, sse: accepts(req.httpReq, "text/event-stream")}
	media := "application/x-ndjson"
	if s.sse {
		media = "text/event-stream"
	}
	req.writeStreamHeader(media, index)
	return s
}

// writeStreamHeader sends the status line and headers of a streaming response.
func (req *request) writeStreamHeader(media string, index uint64) {
	h := req.gin.Writer.Header()
	h["Content-Type"] = []string{media}
	h["X-Accel-Buffering"] = []string{"no"} // a buffering HTTP proxy would delay frames
	req.setIndex(index)
	req.gin.Writer.WriteHeader(http.StatusOK)
	req.gin.Writer.WriteHeaderNow()
	// The client is waiting for the headers, and the first frame may come much later. If Flush fails, so will the
	// first frame.
	_ = req.responseController().Flush()
	req.latency = time.Since(req.start)
}

// accepts reports whether the Accept header lists the given media type. Wildcards do not match.
func accepts(r *http.Request, wanted string) bool {
	for _, accept := range r.Header["Accept"] {
		for part := range strings.SplitSeq(accept, ",") {
			media, _, _ := strings.Cut(part, ";")
			if strings.EqualFold(strings.TrimSpace(media), wanted) {
				return true
			}
		}
	}
	return false
}

// encodeFrame encodes one frame. line is a value of a type in package api that has the same event and id. id may be
// empty.
func (s *responseStream) encodeFrame(event, id string, line any) {
	e := &s.req.out
	if s.sse {
		// An empty ID clears the client's last event ID, so the client starts over if the stream breaks in the middle
		// of a state.
		if id != "" || event == "state" {
			e.b = append(append(append(e.b, "id: "...), id...), '\n')
		}
		e.b = append(append(append(e.b, "event: "...), event...), "\ndata: "...)
	}
	e.encode(line)
	if s.sse {
		e.b = append(e.b, '\n')
	}
}

// send writes the encoded frames. It fails if the client does not receive them in time.
func (s *responseStream) send() error { return s.req.write(s.req.out.take(), StreamWriteTimeout) }
