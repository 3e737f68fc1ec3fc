package openapicheck

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// metaschema describes OpenAPI documents: https://spec.openapis.org/oas/3.1/schema/2022-10-07
// (Apache-2.0).
//
//go:embed openapi-3.1.schema.json
var metaschema []byte

const (
	description = "mem:openapi"
	described   = "mem:openapi-schema"
)

// Checker validates answers against one description. It is safe for concurrent use.
type Checker struct {
	root map[string]any

	mu       sync.Mutex // of both below
	compiler *jsonschema.Compiler
	schemas  map[string]*jsonschema.Schema // by their JSON pointers
}

// New reads a description. It returns an error unless that is a valid OpenAPI 3.1 document with a
// schema named Problem. Clients must accept fields, values and events that the description does not
// have. The Checker does not: see [closed].
func New(spec []byte) (*Checker, error) {
	var raw any
	if err := yaml.Unmarshal(spec, &raw); err != nil {
		return nil, fmt.Errorf("openapicheck: read: %w", err)
	}
	text, err := json.Marshal(raw)
	if err != nil {
		return nil, fmt.Errorf("openapicheck: read: %w", err)
	}
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("openapicheck: read: %w", err)
	}
	doc = closed(doc)
	meta, err := jsonschema.UnmarshalJSON(bytes.NewReader(metaschema))
	if err != nil {
		return nil, fmt.Errorf("openapicheck: read the schema of OpenAPI: %w", err)
	}
	c := &Checker{compiler: jsonschema.NewCompiler(), schemas: map[string]*jsonschema.Schema{}}
	c.compiler.DefaultDraft(jsonschema.Draft2020)
	c.compiler.AssertFormat()
	if err := errors.Join(c.compiler.AddResource(description, doc), c.compiler.AddResource(described, meta)); err != nil {
		return nil, fmt.Errorf("openapicheck: %w", err)
	}
	valid, err := c.compiler.Compile(described)
	if err != nil {
		return nil, fmt.Errorf("openapicheck: compile the schema of OpenAPI: %w", err)
	}
	if err := valid.Validate(doc); err != nil {
		return nil, fmt.Errorf("openapicheck: not a valid description: %w", err)
	}
	c.root = doc.(map[string]any)
	if c.top("components", "schemas", "Problem").fields == nil {
		return nil, errors.New("openapicheck: there is no schema Problem")
	}
	return c, nil
}

// closed returns a part of a description in its strict form. Objects have no other properties, lists of
// values do not grow, and there are no events of later releases.
func closed(part any) any {
	switch part := part.(type) {
	case []any:
		for i := range part {
			part[i] = closed(part[i])
		}
	case map[string]any:
		for key := range part {
			part[key] = closed(part[key])
		}
		if values, extensible := part["x-extensible-enum"]; extensible {
			part["enum"] = values
		}
		if _, later := part["LaterEvent"]; later {
			part["LaterEvent"] = false
		}
		_, said := part["additionalProperties"]
		if part["type"] != nil && part["properties"] != nil && !said {
			part["additionalProperties"] = false
		}
	}
	return part
}

// pointerEscapes are those of a key in a JSON pointer.
var pointerEscapes = strings.NewReplacer("~", "~0", "/", "~1")

// node is an object of the description, with the JSON pointer to it. The zero node stands for an
// absent one.
type node struct {
	at     string
	fields map[string]any
}

func (c *Checker) top(keys ...string) node { return c.in(node{fields: c.root}, keys...) }

// in returns the object below n at keys. It follows references.
func (c *Checker) in(n node, keys ...string) node {
	for _, key := range keys {
		fields, _ := n.fields[key].(map[string]any)
		n = node{at: n.at + "/" + pointerEscapes.Replace(key), fields: fields}
		if ref, ok := n.fields["$ref"].(string); ok {
			n = c.top(strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
		}
	}
	return n
}

// validate holds a JSON value against the schema at n.
func (c *Checker) validate(n node, value any) error {
	if n.fields == nil {
		return errors.New("no schema is described")
	}
	c.mu.Lock()
	schema := c.schemas[n.at]
	if schema == nil {
		var err error
		if schema, err = c.compiler.Compile(description + "#" + n.at); err != nil {
			c.mu.Unlock()
			return fmt.Errorf("compile the schema %s: %w", n.at, err)
		}
		c.schemas[n.at] = schema
	}
	c.mu.Unlock()
	return schema.Validate(value)
}

func (c *Checker) validateJSON(n node, text []byte) error {
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return fmt.Errorf("not JSON as described: %w: %s", err, text)
	}
	if err := c.validate(n, value); err != nil {
		return fmt.Errorf("not as described: %w\nin: %s", err, text)
	}
	return nil
}

// Validate fails t if the answer is not as described: its status, media type, headers and body. The
// answer's body can be read again afterwards. An answer to a call that is not described must be a
// problem document of status 404 or 405. Of a stream the beginning is checked, and nothing is read:
// its frames are for CheckFrame.
func (c *Checker) Validate(t testing.TB, req *http.Request, resp *http.Response) {
	t.Helper()
	if err := c.Check(req, resp); err != nil {
		t.Errorf("%s %s: %v", req.Method, req.URL.RequestURI(), err)
	}
}

// Check is Validate for callers without a test at hand.
func (c *Checker) Check(req *http.Request, resp *http.Response) error {
	answer := c.answer(req, resp.StatusCode)
	if IsStream(resp) {
		return c.checkHead(answer, resp)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("read the answer: %w", err)
	}
	resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))

	refused := resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed
	switch {
	// a%2Fb/c looks like a described path here, and not to the router
	case c.operation(req).fields == nil, refused && answer.fields == nil:
		return c.checkUndescribed(resp, body)
	case answer.fields == nil:
		return fmt.Errorf("status %d is not described: %s", resp.StatusCode, body)
	case req.Method == http.MethodHead && len(body) > 0:
		return errors.New("HEAD is answered with a body")
	case req.Method == http.MethodHead:
		return nil
	}
	if err := c.checkHead(answer, resp); err != nil {
		return fmt.Errorf("status %d: %w\nbody: %s", resp.StatusCode, err, body)
	}
	if media := mediaType(resp); strings.HasSuffix(media, "json") {
		return c.validateJSON(c.in(answer, "content", media, "schema"), body)
	}
	return nil
}

// operation finds what is described for a request by the shape of its path. Names may be
// ill-formed, so patterns are not looked at.
func (c *Checker) operation(req *http.Request) node {
	method := strings.ToLower(req.Method)
	if method == "head" {
		method = "get"
	}
	paths, want := c.top("paths"), strings.Split(req.URL.EscapedPath(), "/")
	if exact := c.in(paths, req.URL.Path); exact.fields != nil {
		return c.in(exact, method)
	}
	for path := range paths.fields {
		if matches(strings.Split(path, "/"), want) {
			return c.in(paths, path, method)
		}
	}
	return node{}
}

// matches reports whether a path has the shape of a described one. {key} at its end takes the rest
// of the path, slashes included.
func matches(have, want []string) bool {
	if last := len(have) - 1; have[last] == "{key}" && len(want) > last {
		have, want = have[:last], want[:last]
	}
	if len(have) != len(want) {
		return false
	}
	for i := range have {
		if have[i] != want[i] && (!strings.HasPrefix(have[i], "{") || want[i] == "") {
			return false
		}
	}
	return true
}

// answer returns what is described for a status of a request.
func (c *Checker) answer(req *http.Request, status int) node {
	return c.in(c.operation(req), "responses", fmt.Sprint(status))
}

// checkHead checks the media type and the headers of an answer.
func (c *Checker) checkHead(answer node, resp *http.Response) error {
	if answer.fields == nil {
		return fmt.Errorf("status %d is not described for this call", resp.StatusCode)
	}
	if media := mediaType(resp); c.in(answer, "content", media).fields == nil &&
		(media != "" || len(c.in(answer, "content").fields) > 0) {
		return fmt.Errorf("media type %q is not described", media)
	}
	headers := c.in(answer, "headers")
	for name := range headers.fields {
		header, got := c.in(headers, name), resp.Header.Get(name)
		if got == "" {
			if header.fields["required"] == true {
				return fmt.Errorf("the header %s is missing", name)
			}
			continue
		}
		schema, value := c.in(header, "schema"), any(got)
		if schema.fields["type"] == "integer" {
			value = json.Number(got)
		}
		if err := c.validate(schema, value); err != nil {
			return fmt.Errorf("the header %s: %q is not as described: %w", name, got, err)
		}
	}
	return nil
}

func (c *Checker) checkUndescribed(resp *http.Response, body []byte) error {
	switch resp.StatusCode {
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusForbidden, http.StatusUnauthorized:
	default:
		return fmt.Errorf("a call that is not described is answered %d, not 404 or 405: %s", resp.StatusCode, body)
	}
	if resp.StatusCode == http.StatusMethodNotAllowed && resp.Header.Get("Allow") == "" {
		return errors.New("405 without Allow")
	}
	if got := resp.Header.Get("Content-Type"); got != "application/problem+json" {
		return fmt.Errorf("%d is no problem document but %s", resp.StatusCode, got)
	}
	if len(body) == 0 && resp.Request != nil && resp.Request.Method == http.MethodHead {
		return nil
	}
	return c.validateJSON(c.top("components", "schemas", "Problem"), body)
}

// IsStream reports whether an answer is a stream, by its media type: one JSON object a line, or
// server-sent events.
func IsStream(resp *http.Response) bool {
	media := mediaType(resp)
	return media == "application/x-ndjson" || media == "text/event-stream"
}

func mediaType(resp *http.Response) string {
	media, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil {
		return ""
	}
	return media
}

// CheckFrame holds one frame of a stream against the description: frame is the JSON of a line, or
// the data of a server-sent event.
func (c *Checker) CheckFrame(req *http.Request, resp *http.Response, frame []byte) error {
	schema := c.in(c.answer(req, resp.StatusCode), "content", mediaType(resp), "schema")
	if schema.fields == nil {
		return fmt.Errorf("a stream of media type %q is not described for this call and status %d", mediaType(resp),
			resp.StatusCode)
	}
	return c.validateJSON(schema, frame)
}
