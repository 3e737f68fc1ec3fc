package httpapi

import (
	"net/http"
	"time"

	"github.com/gin-gonic/gin"
)

// StreamWriteTimeout is the time allowed for a client to receive one frame of a stream.
const StreamWriteTimeout = 5 * time.Second

// responseStream is a streaming response. It consists of frames, which are sent as newline-delimited JSON or as
// server-sent events. It is not safe for concurrent use.
type responseStream struct {
	c           *gin.Context
	req         *request
	useSSE      bool
	lastFrameAt time.Time // event streams only: when the last frame was sent

	replicaStaleness time.Duration // event streams only: replica staleness in the last keepalive frame
}

func openStream(c *gin.Context, index uint64) *responseStream {
	s := &responseStream{c: c, req: requestOf(c), useSSE: acceptsMediaType(c.Request, "text/event-stream")}
	media := "application/x-ndjson"
	if s.useSSE {
		media = "text/event-stream"
	}
	writeStreamHeader(c, media, index)
	return s
}

// writeStreamHeader sends the status line and headers of a streaming response.
func writeStreamHeader(c *gin.Context, media string, index uint64) {
	req := requestOf(c)
	h := c.Writer.Header()
	h["Content-Type"] = []string{media}
	h["X-Accel-Buffering"] = []string{"no"} // a buffering HTTP proxy would delay frames
	setIndexHeader(c, index)
	c.Writer.WriteHeader(http.StatusOK)
	c.Writer.WriteHeaderNow()
	// Flush the headers now, because the first frame may come much later. An error can be ignored, since writing the
	// first frame will then fail too.
	_ = responseController(c).Flush()
	req.latency = time.Since(req.startTime)
}

// encodeFrame appends one frame to the response buffer. payload is a type of package api, and is encoded as JSON. For
// server-sent events, event and id are also written as SSE fields, so they must match the payload. id may be empty.
func (s *responseStream) encodeFrame(event, id string, payload any) {
	e := &s.req.responseBuf
	if s.useSSE {
		// All but the last frame of a full state have an empty ID, which clears the browser's last event ID. If the
		// stream breaks between those frames, the browser then requests the whole state again.
		if id != "" || event == "state" {
			e.Data = append(append(append(e.Data, "id: "...), id...), '\n')
		}
		e.Data = append(append(append(e.Data, "event: "...), event...), "\ndata: "...)
	}
	e.Encode(payload)
	if s.useSSE {
		e.Data = append(e.Data, '\n')
	}
}

// flushFrames writes the encoded frames. It fails if the client does not receive them in time.
func (s *responseStream) flushFrames() error {
	return writeWithinBudget(s.c, s.req.responseBuf.Take(), StreamWriteTimeout)
}
