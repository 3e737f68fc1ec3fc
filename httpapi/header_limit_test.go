package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/httpapi"
)

func TestServer_TooManyHeaderLines_RejectsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := serveHandler(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if _, err := io.ReadAll(r.Body); err != nil {
				t.Error(err)
			}
		}), nil)()
		in := bufio.NewReader(conn)
		body := strings.Repeat("\n", 2000)
		const limit = httpapi.MaxHeaderLines
		for _, step := range []struct{ lines, want int }{{limit, 200}, {2, 200}, {limit, 200}, {2 * limit, 400}} {
			_, _ = fmt.Fprintf(conn, "PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%s\r\n%s",
				len(body), strings.Repeat("X-More: 1\r\n", step.lines-2), body)
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != step.want {
				t.Errorf("%d lines: status %d, want %d", step.lines, resp.StatusCode, step.want)
			}
		}
	})
}
