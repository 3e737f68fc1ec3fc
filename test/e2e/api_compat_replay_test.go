//go:build e2e

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// replayedRequest is the state of one request of a recording during replay.
type replayedRequest struct {
	body  *io.PipeWriter // request body; set only for a pipeline
	resp  chan *http.Response
	lines *bufio.Reader
}

// replayRecording resends the requests of a recording and compares the responses with the recorded ones.
func replayRecording(t *testing.T, n *testcluster.Node, conversation string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	calls, mapping := map[int]*replayedRequest{}, &idMapping{ids: map[string]string{}}
	for text := range strings.Lines(conversation) {
		var e recordedEvent
		if err := json.Unmarshal([]byte(mapping.replace(text)), &e); err != nil {
			t.Fatal(err)
		}
		c := calls[e.Call]
		switch {
		case e.Ask != "":
			calls[e.Call] = processStartRequest(ctx, t, n, e)
		case e.Sent != nil:
			if _, err := c.body.Write(append(e.Sent, '\n')); err != nil {
				t.Fatalf("%s%v", text, err)
			}
		case e.Status != 0:
			resp := <-c.resp
			if resp == nil || resp.StatusCode != e.Status {
				t.Fatalf("%sgot %+v", text, resp)
			}
			c.lines = bufio.NewReader(resp.Body)
		default:
			got := []byte(`{"event":"keepalive"}`) // keepalives can arrive at any time
			for bytes.Contains(got, []byte(`"event":"keepalive"`)) {
				var err error
				if got, err = c.lines.ReadBytes('\n'); err != nil && len(got) == 0 {
					t.Fatalf("%s%v", text, err)
				}
			}
			if err := mapping.compare("", decodeJSON(t, e.Got), decodeJSON(t, got)); err != nil {
				t.Errorf("%v\nwas %snow %s", err, text, got)
			}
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
		resp, err := http.DefaultTransport.RoundTrip(req)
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
type idMapping struct{ ids map[string]string }

func (m *idMapping) replace(text string) string {
	for recorded, now := range m.ids {
		text = strings.ReplaceAll(text, recorded, now)
	}
	return text
}

// These fields differ between runs. The cluster generates those in generatedFields, and clients send them back.
var (
	generatedFields = []string{"token", "version", "lease"}
	varyingFields   = []string{"title", "detail", "index", "holds"}
)

// compare returns an error unless the actual response contains everything in the recorded one.
func (m *idMapping) compare(key string, recorded, actual any) error {
	if slices.Contains(varyingFields, key) || strings.HasSuffix(key, "_ms") || strings.HasSuffix(key, "_at") {
		if fmt.Sprintf("%T", recorded) != fmt.Sprintf("%T", actual) {
			return fmt.Errorf("%s is %v now, and was %v", key, actual, recorded)
		}
		return nil
	}
	switch r := recorded.(type) {
	case map[string]any:
		fields, _ := actual.(map[string]any)
		for name, value := range r {
			if err := m.compare(name, value, fields[name]); err != nil {
				return err
			}
		}
		return nil
	case []any:
		list, _ := actual.([]any)
		if len(list) != len(r) {
			return fmt.Errorf("%s has %d elements now, and had %d", key, len(list), len(r))
		}
		for i, value := range r {
			if err := m.compare(key, value, list[i]); err != nil {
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
			return fmt.Errorf("%s is %s now, and was the same as an earlier %s", key, is, was)
		}
	}
	if !slices.Contains(generatedFields, key) || actual == nil || len(was) < 10 {
		return fmt.Errorf("%s is %s now, and was %s", key, is, was)
	}
	m.ids[was] = is
	return nil
}
