//go:build e2e

package chaos_test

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

	"github.com/sidelock/sidelock/test/chaos"
)

// repeated is one call of a conversation that is repeated.
type repeated struct {
	body  *io.PipeWriter // of a pipeline
	resp  chan *http.Response
	lines *bufio.Reader
}

// repeat sends the requests of a conversation again, and compares the answers.
func repeat(t *testing.T, n *chaos.Node, conversation string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	calls, now := map[int]*repeated{}, &present{names: map[string]string{}}
	for text := range strings.Lines(conversation) {
		var e event
		if err := json.Unmarshal([]byte(now.replace(text)), &e); err != nil {
			t.Fatal(err)
		}
		c := calls[e.Call]
		switch {
		case e.Ask != "":
			calls[e.Call] = begin(ctx, t, n, e)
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
			got := []byte(`{"event":"alive"}`) // comes at any time
			for bytes.Contains(got, []byte(`"event":"alive"`)) {
				var err error
				if got, err = c.lines.ReadBytes('\n'); err != nil && len(got) == 0 {
					t.Fatalf("%s%v", text, err)
				}
			}
			if err := now.compare("", decode(t, e.Got), decode(t, got)); err != nil {
				t.Errorf("%v\nwas %snow %s", err, text, got)
			}
		}
	}
}

// begin sends a request. Its answer comes on a channel, nil after an error.
func begin(ctx context.Context, t *testing.T, n *chaos.Node, e event) *repeated {
	c := &repeated{resp: make(chan *http.Response, 1)}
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

func decode(t *testing.T, text []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return v
}

// present has the tokens and IDs that stand for the recorded ones.
type present struct{ names map[string]string }

func (p *present) replace(text string) string {
	for recorded, now := range p.names {
		text = strings.ReplaceAll(text, recorded, now)
	}
	return text
}

// Fields that differ each time. The group draws those of the first list, and clients send them back.
var (
	drawn   = []string{"token", "version", "lease", "ID", "Session", "LockIndex"}
	varying = []string{"title", "detail", "index", "holds", "CreateIndex", "ModifyIndex"}
)

// compare returns an error unless an answer has all that a recorded one has.
func (p *present) compare(key string, recorded, now any) error {
	if slices.Contains(varying, key) || strings.HasSuffix(key, "_ms") || strings.HasSuffix(key, "_at") {
		if fmt.Sprintf("%T", recorded) != fmt.Sprintf("%T", now) {
			return fmt.Errorf("%s is %v now, and was %v", key, now, recorded)
		}
		return nil
	}
	switch r := recorded.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for name, value := range r {
			if err := p.compare(name, value, fields[name]); err != nil {
				return err
			}
		}
		return nil
	case []any:
		list, _ := now.([]any)
		if len(list) != len(r) {
			return fmt.Errorf("%s has %d elements now, and had %d", key, len(list), len(r))
		}
		for i, value := range r {
			if err := p.compare(key, value, list[i]); err != nil {
				return err
			}
		}
		return nil
	}
	was, is := fmt.Sprint(recorded), fmt.Sprint(now)
	if was == is {
		return nil
	}
	for _, known := range p.names {
		if known == was || known == is {
			return fmt.Errorf("%s is %s now, and was the same as an earlier %s", key, is, was)
		}
	}
	if !slices.Contains(drawn, key) || now == nil || len(was) < 10 {
		return fmt.Errorf("%s is %s now, and was %s", key, is, was)
	}
	p.names[was] = is
	return nil
}
