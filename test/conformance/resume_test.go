//go:build e2e

package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A sidecar reads a pipeline in order. If keepalives wait behind all resumes, a client takes a busy sidecar for a dead one,
// and starts over until its locks expire.
func TestClient_ManyResumes_KeepAlivesOvertakeThem(t *testing.T) {
	t.Parallel()
	const holds, maxInFlight = 1030, 1024
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			n := testcluster.Start(t, 1).Nodes[0]
			p := start(t, l, []string{"SIDELOCK_SERVER=http://" + n.API})
			for i := range holds {
				p.send("lock", fmt.Sprint("holder-", i), fmt.Sprint("order-", i), "-", longTTL, "async=true")
			}
			p.awaitCount("", "acquired", holds)

			n.Kill()
			if got := countResumesInFlight(t, n.API); got > maxInFlight {
				t.Errorf("a keepalive waited behind %d resumes, want at most %d", got, maxInFlight)
			}
			n.Start()
			n.AwaitReady()
			testcluster.Eventually(t, testenv.Timeout, "all holds to be resumed", func() error {
				resp, err := http.Get("http://" + n.API + "/v1/clients")
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				var clients struct{ Total int }
				if err := json.NewDecoder(resp.Body).Decode(&clients); err != nil {
					return err
				}
				if clients.Total != holds {
					return fmt.Errorf("the sidecar has %d", clients.Total)
				}
				return nil
			})
			p.wantCount("", "on-lost", 0)
		})
	}
}

// countResumesInFlight serves pipelines on addr, but responds only to keepalives. It returns the number of resumes that a
// client has sent before its next keepalive.
func countResumesInFlight(t *testing.T, addr string) int64 {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	var beforeKeepAlive atomic.Int64
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/pipeline" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		w.Header().Set("Content-Type", "application/x-ndjson")
		var resumes int64
		var request api.PipelineRequest
		for lines := json.NewDecoder(r.Body); control.Flush() == nil && lines.Decode(&request) == nil; {
			switch request.Op {
			case "resume":
				resumes++
			case "keepalive":
				beforeKeepAlive.CompareAndSwap(0, resumes)
				_, _ = fmt.Fprintf(w, `{"id":%d,"status":200,"holds":[]}`+"\n", request.ID)
			}
		}
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	testcluster.Eventually(t, testenv.Timeout, "a keepalive after the resumes", func() error {
		if beforeKeepAlive.Load() == 0 {
			return errors.New("none has arrived")
		}
		return nil
	})
	return beforeKeepAlive.Load()
}
