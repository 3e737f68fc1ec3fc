//go:build e2e

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/recording"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// replayedRequest is the state of one request of a recording during replay.
type replayedRequest struct {
	body  *io.PipeWriter // request body; set only for a pipeline
	resp  chan *http.Response
	lines *bufio.Reader
}

// replayRecording resends the requests of a recording and compares the responses with the recorded ones.
func replayRecording(t *testing.T, n *testcluster.Node, file string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	calls, breaks := map[int]*replayedRequest{}, recording.Breaks(t, file)
	mapping := &idMapping{ids: map[string]string{}, eventIDs: map[string]string{}}
	for i, text := range slices.Collect(strings.Lines(string(recording.Read(t, file)))) {
		line, e := i+1, mapping.decode(t, text)
		c := calls[e.Call]
		switch {
		case e.Ask != "":
			calls[e.Call] = processStartRequest(ctx, t, n, e)
		case e.Sent != nil:
			if _, err := c.body.Write(append(e.Sent, '\n')); err != nil {
				t.Fatalf("line %d: %v", line, err)
			}
		default:
			got, err := c.receive(e.Status != 0)
			if err != nil {
				t.Fatalf("line %d: %v", line, err)
			}
			err = mapping.compareEvents(t, e, got)
			if b, listed := breaks[line]; listed && err != nil {
				delete(breaks, line)
				err = mapping.compareEvents(t, mapping.decode(t, string(b.Now)), got)
			}
			if err != nil {
				t.Errorf("line %d: %v\nwas %snow %s", line, err, text, got.Got)
			}
		}
	}
	for line, b := range breaks {
		t.Errorf("line %d: the break %q is listed, but does not occur", line, b.Changelog)
	}
}

// receive returns the status and headers of the response if head is true, and otherwise its next line.
func (c *replayedRequest) receive(head bool) (recordedEvent, error) {
	if head {
		resp := <-c.resp
		if resp == nil {
			return recordedEvent{}, errors.New("no response")
		}
		c.lines = bufio.NewReader(resp.Body)
		return recordedEvent{Status: resp.StatusCode, Header: resp.Header}, nil
	}
	for {
		line, err := c.lines.ReadBytes('\n')
		if len(line) == 0 {
			return recordedEvent{}, err
		}
		if !bytes.Contains(line, []byte(`"event":"keepalive"`)) { // keepalives can arrive at any time
			return recordedEvent{Got: line}, nil
		}
	}
}

// processStartRequest sends a request in the background. The resp channel receives the response, or nil on error.
func processStartRequest(ctx context.Context, t *testing.T, n *testcluster.Node, e recordedEvent) *replayedRequest {
	c := &replayedRequest{resp: make(chan *http.Response, 1)}
	body := io.Reader(strings.NewReader(e.Body))
	if strings.HasSuffix(e.Ask, "/v1/pipeline") {
		body, c.body = io.Pipe()
	}
	method, path, _ := strings.Cut(e.Ask, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.API+path, body)
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(req.Header, e.Header)
	go func() {
		resp, err := transportTo(n, e.Admin).RoundTrip(req)
		if err != nil {
			t.Logf("%s: %v", e.Ask, err)
		}
		c.resp <- resp
	}()
	return c
}

func decodeJSON(t *testing.T, text []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return v
}

// idMapping maps recorded tokens and IDs to their counterparts in the current run.
type idMapping struct {
	ids      map[string]string
	eventIDs map[string]string // separate, because they are too short to be replaced in a text
}

// decode parses a line of a recording, and replaces the tokens and IDs that the current run has already generated.
func (m *idMapping) decode(t *testing.T, text string) (e recordedEvent) {
	for recorded, now := range m.ids {
		text = strings.ReplaceAll(text, recorded, now)
	}
	if err := json.Unmarshal([]byte(text), &e); err != nil {
		t.Fatal(err)
	}
	if id, known := m.eventIDs[e.Header.Get("Last-Event-ID")]; known {
		e.Header.Set("Last-Event-ID", id)
	}
	return e
}

// compareEvents compares a status with its headers, or a line of a response.
func (m *idMapping) compareEvents(t *testing.T, recorded, actual recordedEvent) error {
	if recorded.Status != actual.Status {
		return fmt.Errorf("the status is %d now, and was %d", actual.Status, recorded.Status)
	}
	for name := range recorded.Header {
		was, is := recorded.Header.Get(name), actual.Header.Get(name)
		if is == "" || is != was && !slices.Contains(varyingHeaders, name) {
			return fmt.Errorf("the header %s is %q now, and was %q", name, is, was)
		}
	}
	if recorded.Got == nil {
		return nil
	}
	return m.compare("", decodeJSON(t, recorded.Got), decodeJSON(t, actual.Got))
}

// These fields differ between runs, and are given by the end of their path. The cluster generates those in
// generatedFields, and clients send them back. Of those in varyingFields, only the type is compared.
var (
	generatedFields = []string{".token", ".version", ".lease"}
	varyingFields   = []string{
		".title", ".detail", ".health.message", ".health.notes", // text for humans
		"_ms", "_at", ".at", "_since", ".retry_after", ".holds", // times
		"index", ".term", ".feature_level", // counters
		".node.id", ".node.version", ".node.data_dir", ".members.id", ".members.version", ".raft_leader.id", ".address",
	}
)

// varyingHeaders must be present, but their values differ between runs.
var varyingHeaders = []string{"Sidelock-Index", "Retry-After"}

func hasAnySuffix(path string, suffixes []string) bool {
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(path, suffix) })
}

// compare returns an error unless the actual value contains everything in the recorded one. path consists of the names
// of the enclosing fields, each after a dot.
func (m *idMapping) compare(path string, recorded, actual any) error {
	if was, isText := recorded.(string); isText && path == ".id" { // of an event or the cluster; opaque in both cases
		if m.eventIDs[was], _ = actual.(string); m.eventIDs[was] == "" {
			return fmt.Errorf("%s is %v now, and was %s", path, actual, was)
		}
		return nil
	}
	if fmt.Sprintf("%T", recorded) != fmt.Sprintf("%T", actual) {
		return fmt.Errorf("%s is %#v now, and was %#v", path, actual, recorded)
	}
	if hasAnySuffix(path, varyingFields) && !strings.HasSuffix(path, ".ttl_ms") {
		return nil
	}
	switch r := recorded.(type) {
	case map[string]any:
		for name, value := range r {
			now, present := actual.(map[string]any)[name]
			if !present {
				return fmt.Errorf("%s.%s is missing now", path, name)
			}
			if err := m.compare(path+"."+name, value, now); err != nil {
				return err
			}
		}
		return nil
	case []any:
		list := actual.([]any)
		if len(list) != len(r) {
			return fmt.Errorf("%s has %d elements now, and had %d", path, len(list), len(r))
		}
		for i, value := range r {
			if err := m.compare(path, value, list[i]); err != nil {
				return err
			}
		}
		return nil
	}
	was, is := fmt.Sprint(recorded), fmt.Sprint(actual)
	if was == is {
		return nil
	}
	for _, known := range m.ids {
		if known == was || known == is {
			return fmt.Errorf("%s is %s now, and was the same as an earlier %s", path, is, was)
		}
	}
	if !hasAnySuffix(path, generatedFields) || len(was) < 10 {
		return fmt.Errorf("%s is %s now, and was %s", path, is, was)
	}
	m.ids[was] = is
	return nil
}
