package testcluster

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// errorRecorder collects the messages of Errorf instead of failing the test.
type errorRecorder struct {
	testing.TB
	messages []string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.messages = append(r.messages, fmt.Sprintf(format, args...))
}

func TestValidatingTransport_PartialJSON_FailsTestUnlessConnectionBroke(t *testing.T) {
	const body = `{"name":`
	for _, tc := range []struct {
		name           string
		contentLength  int
		wantErr        error
		wantViolations int
	}{
		{"complete response", len(body), nil, 1},
		{"broken connection", len(body) + 1, io.ErrUnexpectedEOF, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				w.Header().Set("Content-Length", fmt.Sprint(tc.contentLength))
				fmt.Fprint(w, body)
			}))
			defer server.Close()
			req, err := newRequest(t.Context(), http.MethodGet, server.URL, "/v1/values/job", nil)
			if err != nil {
				t.Fatal(err)
			}

			recorder := &errorRecorder{TB: t}
			resp, err := newValidatingClient(recorder).Do(req)
			if err == nil {
				resp.Body.Close()
			}
			if !errors.Is(err, tc.wantErr) {
				t.Errorf("got error %v, want %v", err, tc.wantErr)
			}
			if len(recorder.messages) != tc.wantViolations {
				t.Errorf("got violations %q, want %d", recorder.messages, tc.wantViolations)
			}
		})
	}
}
