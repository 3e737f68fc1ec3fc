package httpapi

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

const (
	formType = "application/x-www-form-urlencoded"
	jsonType = "application/json"
)

// readBody reads the whole request body. A large body must first reserve memory. If the body carries a lock's value,
// the reservation is kept until the value is stored.
func (req *request) readBody() ([]byte, *problem) {
	maxBytes, budget := int64(MaxBodyBytes), req.api.limits.Bodies
	if req.route.hasFlag(largeBody) {
		maxBytes, budget = MaxValueBodyBytes, req.api.limits.Writes
	}
	if size := req.httpReq.ContentLength; size > maxSmallBodyBytes && size <= maxBytes || size < 0 {
		if size < 0 {
			size = maxBytes
		}
		abort := func() { _ = req.responseController().SetReadDeadline(time.Now()) }
		reservation := budget.Reserve(req.httpReq.Context(), int(max(size, MaxBodyBytes)), abort)
		if reservation == nil {
			req.gin.Writer.Header().Set("Connection", "close")
			return nil, &problem{code: raftnode.Overloaded,
				detail: "request was not applied: this sidecar has reached its memory limit for large requests; " +
					"retry later"}
		}
		if req.route.hasFlag(largeBody) {
			req.reservation = reservation
			defer reservation.Pin()
		} else {
			defer reservation.Release()
		}
	}
	return readBodyLimited(req.gin.Writer, req.httpReq, maxBytes)
}

// readBodyLimited reads a body of at most maxBytes. It always reads to EOF, because only then does net/http start
// watching the connection, and a blocking request must notice when its client disconnects.
func readBodyLimited(w http.ResponseWriter, r *http.Request, maxBytes int64) ([]byte, *problem) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > maxBytes { // reject early: the client may be waiting before it sends the body
		w.Header().Set("Connection", "close")
		return nil, bodyTooLargeProblem(maxBytes)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBytes))
	if err != nil {
		w.Header().Set("Connection", "close")
		return nil, bodyErrToProblem(err)
	}
	return body, nil
}

func bodyErrToProblem(err error) *problem {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return bodyTooLargeProblem(large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return invalidRequest("", "timed out after %v reading the request", ReadTimeout)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalidRequest("", "request body is shorter than its declared length")
	}
	return invalidRequest("", "failed to read the request body")
}

func bodyTooLargeProblem(maxBytes int64) *problem {
	return &problem{code: api.CodeBodyTooLarge, detail: fmt.Sprintf("request body exceeds the limit of %d bytes", maxBytes)}
}

// mediaType returns the media type of the body, either formType or jsonType.
func mediaType(h http.Header) (string, *problem) {
	media, args, err := mime.ParseMediaType(h.Get("Content-Type"))
	charset, given := args["charset"]
	if err != nil || media != formType && media != jsonType || given && !strings.EqualFold(charset, "utf-8") ||
		len(h["Content-Encoding"]) > 0 {
		return "", &problem{code: api.CodeUnsupportedMediaType}
	}
	return media, nil
}

// paramDecoder collects a request's parameters from the query string, the headers and the body. A parameter that
// appears in more than one of them is rejected as a duplicate.
type paramDecoder struct {
	allowed  paramSet
	params   *paramValues
	seen     paramSet // parameters found so far; metadata keys are checked separately
	metaSize int
}

func decodeParams(r *http.Request, body []byte, allowed paramSet, v *paramValues) *problem {
	d := paramDecoder{allowed: allowed, params: v}
	if p := d.decodeForm(r.URL.RawQuery, "query string"); p != nil {
		return p
	}
	for _, id := range r.Header[leaseHeader] { // the header keeps the ID out of URLs, and therefore out of logs
		if p := d.setParam("lease", id); p != nil {
			return p
		}
	}
	if len(body) > 0 {
		if p := d.decodeBody(r.Header, body); p != nil {
			return p
		}
	}
	return d.finish()
}

func (d *paramDecoder) decodeBody(h http.Header, body []byte) *problem {
	media, p := mediaType(h)
	if p != nil {
		return p
	}
	if media == jsonType {
		return d.decodeJSON(body)
	}
	if bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) { // curl -d labels every body as a form
		return invalidRequest("", "request body is JSON but was sent as a form; add the header Content-Type: %s", jsonType)
	}
	return d.decodeForm(string(body), "form")
}

// lookup finds a parameter that the current route accepts and marks it as given.
func (d *paramDecoder) lookup(name string) (*param, *problem) {
	for _, p := range paramRegistry {
		if p.name == name && d.allowed.has(p) {
			if d.seen.has(p) {
				return p, invalidRequest(name, "duplicate parameter %s", name)
			}
			d.seen |= p.bit
			d.params.given |= p.bit
			return p, nil
		}
	}
	return nil, d.unknownParamProblem(name)
}

func (d *paramDecoder) setParam(name, value string) *problem {
	if key, ok := strings.CutPrefix(name, "metadata."); ok && d.allowed.has(pMetadata) {
		return d.addMetadata(key, value)
	}
	def, p := d.lookup(name)
	if p != nil {
		return p
	}
	return d.params.set(def, value)
}

func (d *paramDecoder) addMetadata(key, value string) *problem {
	d.params.given |= pMetadata.bit
	for _, p := range d.params.metadata {
		if p.Key == key {
			return invalidRequest("metadata", "duplicate parameter metadata.%s", quoteInput(key))
		}
	}
	// Check the size here as well as in finish, because it also bounds the loop above.
	if d.metaSize += len(key) + len(value); d.metaSize > lease.MaxMetadataBytes {
		return invalidParam(pMetadata, fmt.Sprintf("keys and values must not exceed %d bytes in total", lease.MaxMetadataBytes))
	}
	d.params.metadata = append(d.params.metadata, lease.Pair{Key: key, Value: value})
	return nil
}

// finish validates the combination of parameters after all of them have been read.
func (d *paramDecoder) finish() *problem {
	if d.params.given.has(pLimit) && d.params.given.has(pMode) {
		return invalidParam(pLimit, "pass limit or mode, not both: exclusive means limit=1, and shared means no limit")
	}
	if d.params.given&newParamSet(pMaxAttempts, pNext) != 0 && !d.params.given.has(pRound) {
		return invalidParam(pRound, "attempts and next require a round; also pass round=NAME")
	}
	if d.params.given.has(pRound) && d.params.given&newParamSet(pLimit, pMode) != 0 && d.params.limit != 1 {
		return invalidParam(pRound, "a round requires an exclusive lock; omit limit and mode")
	}
	if d.params.given.has(pExit) && d.params.trueFlags.has(pNotStarted) {
		return invalidParam(pExit, "pass exit or unused, not both: an exit code means that the job has run")
	}
	slices.SortFunc(d.params.metadata, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	if f := lease.ValidateMetadata(d.params.metadata); f != nil {
		return invalidParam(pMetadata, f.Detail)
	}
	return nil
}

func (d *paramDecoder) decodeForm(s, where string) *problem {
	pairs, err := url.ParseQuery(s)
	if err != nil {
		return invalidRequest("", "the %s is not correctly URL-encoded: %v", where, err)
	}
	for name, list := range pairs {
		for _, value := range list {
			if !utf8.ValidString(name) || !utf8.ValidString(value) {
				return invalidRequest("", "the %s has a parameter that is not valid UTF-8", where)
			}
			if len(s) > maxSmallBodyBytes { // do not let a substring pin the whole text in memory while the request blocks
				name, value = strings.Clone(name), strings.Clone(value)
			}
			if p := d.setParam(name, value); p != nil {
				return p
			}
		}
	}
	return nil
}

func (d *paramDecoder) unknownParamProblem(name string) *problem {
	known := strings.Join(d.allowed.names(), ", ")
	return invalidRequest(truncateInput(name), "unknown parameter %s; this endpoint accepts %s",
		quoteInput(name), cmp.Or(known, "none"))
}

func quoteInput(s string) string { return strconv.QuoteToGraphic(truncateInput(s)) }

func (v *paramValues) set(p *param, value string) *problem {
	if msg := p.set(v, value); msg != "" {
		return invalidParam(p, msg)
	}
	return nil
}

func invalidParam(p *param, msg string) *problem {
	if !strings.HasPrefix(msg, p.name) {
		msg = p.name + ": " + msg
	}
	return &problem{code: p.code, param: p.name, detail: msg}
}

func invalidRequest(param, format string, args ...any) *problem {
	return &problem{code: lease.InvalidRequest, param: param, detail: fmt.Sprintf(format, args...)}
}

var jsonDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// decodeJSON decodes one JSON object. Duplicate member names make the JSON invalid.
func (d *paramDecoder) decodeJSON(body []byte) *problem {
	object := jsontext.Value(body)
	if object.Kind() != '{' {
		return invalidRequest("", "the JSON body must be an object")
	}
	if !object.IsValid() {
		err := json.Unmarshal(body, new(any))
		return invalidRequest("", "the body is not valid JSON: %.200v", err)
	}
	dec := jsonDecoders.Get().(*jsontext.Decoder)
	defer jsonDecoders.Put(dec)
	dec.Reset(bytes.NewBuffer(body))
	_, _ = dec.ReadToken() // cannot fail: the JSON has been validated
	for dec.PeekKind() != '}' {
		token, _ := dec.ReadToken()
		name := token.String()
		value, _ := dec.ReadValue()
		if p := d.decodeJSONMember(name, value); p != nil {
			return p
		}
	}
	return nil
}

func (d *paramDecoder) decodeJSONMember(name string, value jsontext.Value) *problem {
	def, p := d.lookup(name)
	if p != nil {
		return p
	}
	kind := value.Kind()
	switch {
	case kind == 'n':
		return invalidRequest(name, "parameter %s is null; omit it instead", name)
	case strings.IndexByte(def.shape.kinds, byte(kind)) < 0:
		return invalidParam(def, def.shape.want)
	case def == pMetadata:
		return d.decodeMetadata(value)
	case def == pNames:
		return d.decodeNames(value)
	case kind != '"':
		return d.params.set(def, string(value))
	}
	var short [64]byte
	text, _ := jsontext.AppendUnquote(short[:0], value)
	return d.params.set(def, string(text))
}

func (d *paramDecoder) decodeMetadata(object jsontext.Value) *problem {
	var pairs map[string]*string
	if json.Unmarshal(object, &pairs) != nil {
		return invalidParam(pMetadata, pMetadata.shape.want)
	}
	for key, value := range pairs {
		if value == nil {
			return invalidRequest("metadata", "metadata %s is null; omit it instead", quoteInput(key))
		}
		if p := d.addMetadata(key, *value); p != nil {
			return p
		}
	}
	return nil
}

// decodeNames decodes the list of names of a multi-lock request.
func (d *paramDecoder) decodeNames(list jsontext.Value) (p *problem) {
	var names []string
	msg := pNames.shape.want
	if json.Unmarshal(list, &names) == nil {
		d.params.names, msg = checkNames(names)
	}
	if msg != "" {
		return invalidParam(pNames, msg)
	}
	return nil
}
