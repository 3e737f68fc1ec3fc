package httpapi

import (
	"net/http"
	"strings"
	"time"
)

// StreamWriteTimeout is the time allowed for a client to receive one frame of a stream.
const StreamWriteTimeout = 5 * time.Second

// responseStream is a streaming response. It consists of frames, which are sent as newline-delimited JSON or as
// server-sent events. It is not safe for concurrent use.
type responseStream struct {
	req         *request
	useSSE      bool
	lastFrameAt time.Time // event streams only: when the last frame was sent

	replicaStaleness time.Duration // event streams only: replica staleness in the last keepalive frame
}

func (req *request) openStream(index uint64) *responseStream {
	s := &responseStream{req: req, useSSE: acceptsMediaType(req.httpReq, "text/event-stream")}
	media := "application/x-ndjson"
	if s.useSSE {
		media = "text/event-stream"
	}
	req.writeStreamHeader(media, index)
	return s
}

// writeStreamHeader sends the status line and headers of a streaming response.
func (req *request) writeStreamHeader(media string, index uint64) {
	h := req.ginCtx.Writer.Header()
	h["Content-Type"] = []string{media}
	h["X-Accel-Buffering"] = []string{"no"} // a buffering HTTP proxy would delay frames
	req.setIndexHeader(index)
	req.ginCtx.Writer.WriteHeader(http.StatusOK)
	req.ginCtx.Writer.WriteHeaderNow()
	// Flush the headers now, because the first frame may come much later. An error can be ignored, since writing the
	// first frame will then fail too.
	_ = req.responseController().Flush()
	req.latency = time.Since(req.startTime)
}

// acceptsMediaType reports whether the Accept header lists the given media type. Wildcards do not match.
func acceptsMediaType(r *http.Request, wanted string) bool {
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

// encodeFrame appends one frame to the response buffer. payload is a type of package api, and is encoded as JSON. For
// server-sent events, event and id are also written as SSE fields, so they must match the payload. id may be empty.
func (s *responseStream) encodeFrame(event, id string, payload any) {
	e := &s.req.responseBuf
	if s.useSSE {
		// All but the last frame of a full state have an empty ID, which clears the browser's last event ID. If the
		// stream breaks between those frames, the browser then requests the whole state again.
		if id != "" || event == "state" {
			e.data = append(append(append(e.data, "id: "...), id...), '\n')
		}
		e.data = append(append(append(e.data, "event: "...), event...), "\ndata: "...)
	}
	e.encode(payload)
	if s.useSSE {
		e.data = append(e.data, '\n')
	}
}

// flushFrames writes the encoded frames. It fails if the client does not receive them in time.
func (s *responseStream) flushFrames() error {
	return s.req.writeWithinBudget(s.req.responseBuf.takeBytes(), StreamWriteTimeout)
}
