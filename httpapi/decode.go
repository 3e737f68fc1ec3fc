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

// readBody returns the whole body. A large one first takes room. A value keeps it until it is stored.
func (q *call) readBody() ([]byte, *problem) {
	most, room := int64(MaxBodyBytes), q.api.limits.Bodies
	if q.route.is(large) {
		most, room = MaxValueBody, q.api.limits.Writes
	}
	if size := q.r.ContentLength; size > maxKeptBody && size <= most || size < 0 {
		if size < 0 {
			size = most
		}
		giveUp := func() { _ = q.control().SetReadDeadline(time.Now()) }
		arriving := room.Reserve(q.r.Context(), int(max(size, MaxBodyBytes)), giveUp)
		if arriving == nil {
			q.gin.Writer.Header().Set("Connection", "close")
			return nil, &problem{code: raftnode.Overloaded,
				detail: "nothing happened; this sidecar reads as many large requests as its memory allows; " +
					"try again a little later"}
		}
		if q.route.is(large) {
			q.room = arriving
			defer arriving.Pin()
		} else {
			defer arriving.Release()
		}
	}
	return readAll(q.gin.Writer, q.r, most)
}

// readAll returns the whole body. It always reads to the end, because net/http only then starts to
// watch the connection. A waiting request must notice when its client disconnects.
func readAll(w http.ResponseWriter, r *http.Request, most int64) ([]byte, *problem) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > most { // refused at once: the client may wait before it sends it
		w.Header().Set("Connection", "close")
		return nil, tooLarge(most)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, most))
	if err != nil {
		w.Header().Set("Connection", "close")
		return nil, badBody(err)
	}
	return body, nil
}

func badBody(err error) *problem {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return tooLarge(large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return invalid("", "the request did not arrive within %v", ReadTimeout)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalid("", "the body is shorter than announced")
	}
	return invalid("", "the body cannot be read")
}

func tooLarge(most int64) *problem {
	return &problem{code: api.BodyTooLarge, detail: fmt.Sprintf("a body of this call may have %d bytes", most)}
}

// mediaType returns the media type of the body, either formType or jsonType.
func mediaType(h http.Header) (string, *problem) {
	media, args, err := mime.ParseMediaType(h.Get("Content-Type"))
	charset, given := args["charset"]
	if err != nil || media != formType && media != jsonType || given && !strings.EqualFold(charset, "utf-8") ||
		len(h["Content-Encoding"]) > 0 {
		return "", &problem{code: api.UnsupportedMediaType}
	}
	return media, nil
}

// decoder collects the parameters of one request from the query string, the header and the body. A
// parameter that appears in two of them counts as a duplicate and is refused.
type decoder struct {
	allowed  params
	v        *values
	seen     params // parameters found so far; metadata keys are checked separately
	metaSize int
}

func decode(r *http.Request, body []byte, allowed params, v *values) *problem {
	d := decoder{allowed: allowed, v: v}
	if p := d.pairs(r.URL.RawQuery, "query string"); p != nil {
		return p
	}
	for _, id := range r.Header[leaseHeader] { // there it does not appear in URLs, and therefore not in logs
		if p := d.put("lease", id); p != nil {
			return p
		}
	}
	if len(body) > 0 {
		if p := d.body(r.Header, body); p != nil {
			return p
		}
	}
	return d.finish()
}

func (d *decoder) body(h http.Header, body []byte) *problem {
	media, p := mediaType(h)
	if p != nil {
		return p
	}
	if media == jsonType {
		return d.json(body)
	}
	if bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) { // curl -d sends all as a form
		return invalid("", "the body is JSON and was sent as a form: add the header Content-Type: %s", jsonType)
	}
	return d.pairs(string(body), "form")
}

// lookup finds a parameter of the current call and records that it was given.
func (d *decoder) lookup(name string) (*param, *problem) {
	for _, p := range parameters {
		if p.name == name && d.allowed.has(p) {
			if d.seen.has(p) {
				return p, invalid(name, "parameter %s is given twice", name)
			}
			d.seen |= p.bit
			d.v.given |= p.bit
			return p, nil
		}
	}
	return nil, d.unknown(name)
}

func (d *decoder) put(name, value string) *problem {
	if key, ok := strings.CutPrefix(name, "metadata."); ok && d.allowed.has(pMetadata) {
		return d.metadata(key, value)
	}
	what, p := d.lookup(name)
	if p != nil {
		return p
	}
	return d.v.set(what, value)
}

func (d *decoder) metadata(key, value string) *problem {
	d.v.given |= pMetadata.bit
	for _, p := range d.v.metadata {
		if p.Key == key {
			return invalid("metadata", "parameter metadata.%s is given twice", printable(key))
		}
	}
	// This check comes before the one in finish because it also limits the loop above.
	if d.metaSize += len(key) + len(value); d.metaSize > lease.MaxMetadataBytes {
		return wrongValue(pMetadata, fmt.Sprintf("keys and values may have %d bytes together", lease.MaxMetadataBytes))
	}
	d.v.metadata = append(d.v.metadata, lease.Pair{Key: key, Value: value})
	return nil
}

// finish checks the combination of parameters, after all of them have been read.
func (d *decoder) finish() *problem {
	if d.v.given.has(pLimit) && d.v.given.has(pMode) {
		return wrongValue(pLimit, "give limit or mode, not both: exclusive is limit=1, shared is no limit")
	}
	if d.v.given&set(pAttempts, pNext) != 0 && !d.v.given.has(pRound) {
		return wrongValue(pRound, "attempts and next belong to a round: give round=NAME too")
	}
	if d.v.given.has(pRound) && d.v.given&set(pLimit, pMode) != 0 && d.v.limit != 1 {
		return wrongValue(pRound, "a round needs an exclusive lock: leave out limit and mode")
	}
	if d.v.given.has(pExit) && d.v.yes.has(pUnused) {
		return wrongValue(pExit, "give exit or unused, not both: a job that has an exit code has run")
	}
	slices.SortFunc(d.v.metadata, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	if f := lease.ValidMetadata(d.v.metadata); f != nil {
		return wrongValue(pMetadata, f.Detail)
	}
	return nil
}

func (d *decoder) pairs(s, where string) *problem {
	pairs, err := url.ParseQuery(s)
	if err != nil {
		return invalid("", "the %s is not well escaped: %v", where, err)
	}
	for name, list := range pairs {
		for _, value := range list {
			if !utf8.ValidString(name) || !utf8.ValidString(value) {
				return invalid("", "the %s has a parameter that is not UTF-8", where)
			}
			if len(s) > maxKeptBody { // a parameter must not keep the whole text in memory while its request waits
				name, value = strings.Clone(name), strings.Clone(value)
			}
			if p := d.put(name, value); p != nil {
				return p
			}
		}
	}
	return nil
}

func (d *decoder) unknown(name string) *problem {
	known := strings.Join(d.allowed.names(), ", ")
	return invalid(clip(name), "there is no parameter %s; this call takes %s", printable(name), cmp.Or(known, "none"))
}

func printable(s string) string { return strconv.QuoteToGraphic(clip(s)) }

func (v *values) set(p *param, value string) *problem {
	if wrong := p.set(v, value); wrong != "" {
		return wrongValue(p, wrong)
	}
	return nil
}

func wrongValue(p *param, wrong string) *problem {
	if !strings.HasPrefix(wrong, p.name) {
		wrong = p.name + ": " + wrong
	}
	return &problem{code: p.code, param: p.name, detail: wrong}
}

func invalid(param, format string, args ...any) *problem {
	return &problem{code: lease.InvalidRequest, param: param, detail: fmt.Sprintf(format, args...)}
}

var jsonDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// json reads one JSON object. Valid JSON has no name twice.
func (d *decoder) json(body []byte) *problem {
	object := jsontext.Value(body)
	if object.Kind() != '{' {
		return invalid("", "the JSON body must be an object")
	}
	if !object.IsValid() {
		err := json.Unmarshal(body, new(any))
		return invalid("", "the body is not valid JSON: %.200v", err)
	}
	dec := jsonDecoders.Get().(*jsontext.Decoder)
	defer jsonDecoders.Put(dec)
	dec.Reset(bytes.NewBuffer(body))
	_, _ = dec.ReadToken() // valid JSON has no errors
	for dec.PeekKind() != '}' {
		token, _ := dec.ReadToken()
		name := token.String()
		value, _ := dec.ReadValue()
		if p := d.member(name, value); p != nil {
			return p
		}
	}
	return nil
}

func (d *decoder) member(name string, value jsontext.Value) *problem {
	what, p := d.lookup(name)
	if p != nil {
		return p
	}
	kind := value.Kind()
	switch {
	case kind == 'n':
		return invalid(name, "parameter %s is null; leave it out instead", name)
	case strings.IndexByte(what.shape.kinds, byte(kind)) < 0:
		return wrongValue(what, what.shape.want)
	case what == pMetadata:
		return d.pairsOf(value)
	case what == pNames:
		return d.namesOf(value)
	case kind != '"':
		return d.v.set(what, string(value))
	}
	var short [64]byte
	text, _ := jsontext.AppendUnquote(short[:0], value)
	return d.v.set(what, string(text))
}

func (d *decoder) pairsOf(object jsontext.Value) *problem {
	var pairs map[string]*string
	if json.Unmarshal(object, &pairs) != nil {
		return wrongValue(pMetadata, pMetadata.shape.want)
	}
	for key, value := range pairs {
		if value == nil {
			return invalid("metadata", "metadata %s is null; leave it out instead", printable(key))
		}
		if p := d.metadata(key, *value); p != nil {
			return p
		}
	}
	return nil
}

// namesOf reads the list of several locks at once.
func (d *decoder) namesOf(list jsontext.Value) (p *problem) {
	var names []string
	wrong := pNames.shape.want
	if json.Unmarshal(list, &names) == nil {
		d.v.names, wrong = checkNames(names)
	}
	if wrong != "" {
		return wrongValue(pNames, wrong)
	}
	return nil
}
