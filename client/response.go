package client

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client/internal/page"
)

const (
	// maxResponseBytes limits the body of a successful response. One page of a list can contain hundreds of locks.
	maxResponseBytes = 64 << 20
	// maxErrorResponseBytes limits the body of an error response.
	maxErrorResponseBytes = 1 << 20
)

// The functions in this file read HTTP responses. They limit the body size and validate the media type and the JSON.
// Unknown fields are ignored, because a newer sidecar may add some.

// decodeResponse decodes the body of a successful response into result. It returns any other response as an [*Error].
func decodeResponse(op string, resp *http.Response, result any) error {
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return readErrorResponse(op, resp)
	}
	body, err := readBody(op, resp, maxResponseBytes)
	if err != nil {
		return err
	}
	if media := mediaType(resp); media != "application/json" {
		return unexpectedResponseError(op, fmt.Sprintf("unexpected content type %.60q", media))
	}
	unmarshal := json.Unmarshal
	if p, ok := result.(page.Result); ok {
		result, unmarshal = p.Value, p.Unmarshal
	}
	if unmarshal(body, result) != nil || isEmptyAPIResponse(result) {
		// Omit the error from json.Unmarshal, because it may quote the body.
		return unexpectedResponseError(op, "invalid JSON")
	}
	setStaleness(result, resp)
	return nil
}

func readBody(op string, resp *http.Response, limit int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return nil, &unreachableError{
			op, fmt.Errorf("failed to read response: %w", unwrapTransportError(resp.Request.Context(), err)),
		}
	}
	if int64(len(body)) > limit {
		return nil, unexpectedResponseError(op, fmt.Sprintf("body exceeds %d bytes", limit))
	}
	return body, nil
}

// mediaType returns the response's media type without parameters such as charset.
func mediaType(resp *http.Response) string {
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	return strings.ToLower(strings.TrimSpace(media))
}

// readErrorResponse converts an error response to an [*Error]. A response without a problem document comes from an HTTP
// proxy or some other server.
func readErrorResponse(op string, resp *http.Response) error {
	body, err := readBody(op, resp, maxErrorResponseBytes)
	if err != nil {
		return err
	}
	var p struct {
		api.Problem
		Retryable *bool `json:"retryable"` // nil if absent
	}
	if resp.StatusCode < 400 || mediaType(resp) != "application/problem+json" || json.Unmarshal(body, &p) != nil ||
		p.Code == "" {
		p.Retryable = nil
		p.Problem = api.Problem{
			Title:  fmt.Sprintf("%d %s", resp.StatusCode, http.StatusText(resp.StatusCode)),
			Detail: "response did not come from a sidecar",
		}
	}
	e := errorFromProblem(op, p.Problem)
	e.permanent = resp.StatusCode == http.StatusServiceUnavailable && p.Retryable != nil && !*p.Retryable
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 31) // zero if absent
	e.Status = resp.StatusCode
	e.RetryAfter = time.Duration(seconds) * time.Second
	return e
}

// setStaleness sets the Staleness field of result from the Sidelock-Staleness-Ms header, if result is a lock or an
// election. A sidecar sends that header when it serves a read from its local replica.
func setStaleness(result any, resp *http.Response) {
	n, _ := strconv.ParseUint(resp.Header.Get("Sidelock-Staleness-Ms"), 10, 53) // zero if absent
	age := api.Milliseconds(n).Duration()
	switch a := result.(type) {
	case *api.Lock:
		a.Staleness = age
	case *api.Election:
		a.Staleness = age
	}
}

// isEmptyAPIResponse reports whether result is a type of the API without any content, which means that
// the response did not come from a sidecar.
func isEmptyAPIResponse(result any) bool {
	if e, ok := result.(*api.Election); ok { // an election without candidates has an empty list
		return e.Leader == nil && e.Standbys == nil && e.StandbyCount == 0
	}
	if msg, ok := result.(*pipelineMessage); ok { // the response to a unary acquire or renewal
		return msg.Lease == "" || msg.TTL <= 0
	}
	v := reflect.Indirect(reflect.ValueOf(result))
	return v.IsZero() && v.Type().PkgPath() == reflect.TypeFor[api.Problem]().PkgPath()
}
