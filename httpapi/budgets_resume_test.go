package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// newRestartedSidecar returns a sidecar on which every lease holds team-a, and counts the holds that are opened. Other
// reads block.
func newRestartedSidecar(t *testing.T) (*sharedSidecar, *atomic.Int64) {
	opened := new(atomic.Int64)
	node := newFakeNode()
	node.hold = func(_ context.Context, c *lease.Acquire, _ time.Duration) (locks.Hold, locks.TimedResult, error) {
		opened.Add(1)
		return newFakeHold(holding), grantedResult(c), nil
	}
	node.query = func(ctx context.Context, q lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		if q.Type != lease.QueryLease {
			<-ctx.Done()
		}
		claims := []lease.Claim{{Name: "team-a", State: lease.ClaimHolding}}
		return lease.QueryResult{Lease: &lease.Result{LeaseResult: lease.LeaseResult{Claims: claims}}}, locks.ReadInfo{}, ctx.Err()
	}
	return newSharedSidecar(t, node, 0), opened
}

func TestResume_AnotherKeyCameFirst_AllHoldStreamsResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = admission.MaxStreams * 7 / 8 * 3 / 4
		const resume = "/v1/locks/team-a/hold?lease=" + clientLeaseID
		s, opened := newRestartedSidecar(t)
		s.flood(share, greedyKey, "POST", resume)
		s.flood(httpapi.MaxConnections/2, greedyKey, "GET", "/v1/locks/team-a")
		s.flood(admission.MaxStreams-share, greedyKey, "POST", resume)
		opened.Store(0)
		s.flood(share, victimKey, "POST", resume)
		if got := opened.Load(); got != share {
			t.Errorf("resumed %d of %d holds", got, share)
		}
	})
}

func TestResume_AnotherKeyCameFirst_AllPipelinedHoldsResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = admission.MaxPipelineHolds * 3 / 4
		s, opened := newRestartedSidecar(t)
		resume := func(key string, count int) int64 {
			var lines strings.Builder
			for i := range count {
				fmt.Fprintf(&lines, `{"id":%d,"op":"resume","name":"team-a","lease":"%022d"}`+"\n", i+1, i)
			}
			s.keepPipelineOpen(t, key, lines.String())
			return opened.Swap(0)
		}
		if got := resume(greedyKey, admission.MaxPipelineHolds); got == admission.MaxPipelineHolds {
			t.Error("one key got the whole budget")
		}
		if got := resume(victimKey, share); got != share {
			t.Errorf("resumed %d of %d holds", got, share)
		}
	})
}

// keepPipelineOpen sends the lines on a pipeline that stays open for the rest of the test.
func (s *sharedSidecar) keepPipelineOpen(t *testing.T, key, lines string) {
	rest, client := io.Pipe()
	t.Cleanup(func() { client.Close() })
	body := io.MultiReader(strings.NewReader(lines), rest)
	r := httptest.NewRequestWithContext(t.Context(), "POST", "http://localhost/v1/pipeline", body)
	go s.handler.ServeHTTP(fullDuplexWriter{writeObserver{httptest.NewRecorder(), func(int) {}}}, withKey(r, key))
	synctest.Wait()
}

func TestPipeline_LargeHold_CountsSeveralTimes(t *testing.T) {
	var names []string
	for i := range 16 {
		names = append(names, fmt.Sprintf(`"team-a.%0248d"`, i))
	}
	var pairs []string
	for i := range 64 {
		pairs = append(pairs, fmt.Sprintf(`"k%d":"v"`, i))
	}
	for _, tt := range []struct {
		name, fields string
		want         int
	}{
		{"small", `"op":"hold","name":"team-a","metadata":{"k":"v"}`, 1},
		{"metadata", `"op":"hold","name":"team-a","metadata":{"k":"` + strings.Repeat("v", 3000) + `"}`, 3},
		{"multi-lock", `"op":"resume","names":[` + strings.Join(names, ",") + `]`, 4},
		{"short pairs", `"op":"hold","name":"team-a","metadata":{` + strings.Join(pairs, ",") + `}`, 3},
		{"any parameter", `"op":"hold","name":"team-a","owner":"` + strings.Repeat(`\u006f`, 256) + `"`, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := newRestartedSidecar(t)
			s.keepPipelineOpen(t, greedyKey, `{"id":1,"lease":"`+clientLeaseID+`",`+tt.fields+"}\n")
			if got := int(s.api.BudgetUsage()["pipeline_holds"]["team"] * admission.MaxPipelineHolds); got != tt.want {
				t.Errorf("%s: the hold counts %d times, want %d", tt.name, got, tt.want)
			}
		})
	}
}

// Resumes share the Raft leader's queue with everyone's renewals, and need not name leases that exist.
func TestResume_SlowCluster_LimitsResumesInFlightPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 4000
		const name = "team-a" // a short name takes as long to apply as a long one
		var started atomic.Int64
		commit := make(chan struct{})
		node := newFakeNode()
		node.hold = func(context.Context, *lease.Acquire, time.Duration) (locks.Hold, locks.TimedResult, error) {
			started.Add(1)
			<-commit
			return nil, locks.TimedResult{Result: lease.Result{Code: lease.LeaseEnded}}, nil
		}
		s := newSharedSidecar(t, node, 0)
		resume := func(key string, count int) int64 {
			var lines strings.Builder
			for i := range count {
				fmt.Fprintf(&lines, `{"id":%d,"op":"resume","name":%q,"lease":"%064d"}`+"\n", i+1, name, i)
			}
			r := httptest.NewRequest("POST", "http://localhost/v1/pipeline", strings.NewReader(lines.String()))
			go s.handler.ServeHTTP(fullDuplexWriter{writeObserver{httptest.NewRecorder(), func(int) {}}}, withKey(r, key))
			synctest.Wait()
			return started.Swap(0)
		}
		first := resume(greedyKey, count)
		if first == count {
			t.Error("all resumes are in flight concurrently")
		}
		if read := int64(s.api.BudgetUsage()["pipeline_holds"]["team"] * admission.MaxPipelineHolds); read != first+1 {
			t.Errorf("%d resumes wait in memory, want 1", read-first)
		}
		if got := resume(victimKey, 100); got != 100 {
			t.Errorf("another key started %d of 100 resumes", got)
		}
		close(commit)
		synctest.Wait()
		if got := first + started.Load(); got != count {
			t.Errorf("%d of %d resumes were started in the end", got, count)
		}
	})
}

// Each turn can take over 10 ms on a busy node, and thousands of holds must be resumed within their TTL.
func TestResume_BusyProcessor_OnlyPaddedResumesWaitForTurn(t *testing.T) {
	for padding, wantAll := range map[int]bool{0: true, 1 << 10: false} {
		synctest.Test(t, func(t *testing.T) {
			const count = 100
			s, opened := newRestartedSidecar(t)
			var lines strings.Builder
			for i := range count {
				fmt.Fprintf(&lines, `{"id":%d,%*s"op":"resume","name":"team-a","lease":"%022d"}`+"\n", i+1, padding, "", i)
			}
			body, client := io.Pipe()
			defer client.Close()
			r := httptest.NewRequestWithContext(t.Context(), "POST", "http://localhost/v1/pipeline", body)
			go s.handler.ServeHTTP(fullDuplexWriter{writeObserver{httptest.NewRecorder(), func(int) {}}}, withKey(r, greedyKey))
			synctest.Wait()
			defer s.api.FillRunQueue("team").Release()
			go func() { _, _ = io.WriteString(client, lines.String()) }()
			synctest.Wait()
			if got := opened.Load(); (got == count) != wantAll {
				t.Errorf("with %d bytes of padding, resumed %d of %d holds", padding, got, count)
			}
		})
	}
}
