package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/pipeline"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/apitest"
)

const (
	getSmallLock     = `{"id":1,"op":"get","name":"team-a"}`
	getLargeElection = `{"id":1,"op":"get","kind":"election","name":"team-a.e"}` // see newStateNode
)

func openReadPipeline(t *testing.T, dial dialer, key string) pipelineClient {
	t.Helper()
	request := rawPost("/v1/pipeline/reads", "Transfer-Encoding: chunked", "Authorization: Bearer "+key)
	return pipelineClient{dialStream(t, dial, request)}
}

func TestReadPipeline_Get_MatchesPlainRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorded := make(fakeRecorder, 100)
		node := newStateNode(1, func(context.Context, *lease.QueryResult) {})
		h := newAPI(httpapi.Config{Node: node, Keys: newKeyring(t, apitest.AuthFile), Recorder: recorded}).Handler()
		c := openReadPipeline(t, serveHandler(t, h, nil), apitest.ReadKey)
		for _, kind := range []string{"lock", "election"} {
			for _, name := range []string{"team-a", "team-a.e", "team-b"} {
				resp := doRequest(t, h, withKey(formRequest("GET", "/v1/"+kind+"s/"+name, ""), apitest.ReadKey))
				var want map[string]any
				if err := json.NewDecoder(resp.Body).Decode(&want); err != nil {
					t.Fatal(err)
				}
				if resp.StatusCode == http.StatusOK {
					want = map[string]any{"status": 200.0, kind: want}
				}
				want["id"] = 1.0
				c.send(fmt.Sprintf(`{"id":1,"op":"get","kind":%q,"name":%q}`, kind, name))
				if got := c.readFields(); !reflect.DeepEqual(got, want) {
					t.Errorf("%s %s: got %.50v, want %.50v", kind, name, got, want)
				}
				if plain, _, pipelined := <-recorded, <-recorded, <-recorded; pipelined != plain {
					t.Errorf("%s %s: recorded %q, want %q", kind, name, pipelined, plain)
				}
			}
		}
	})
}

func TestReadPipeline_Keys_GainNoOtherRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode()
		s := newSharedSidecar(t, node, 0)
		dial := serveHandler(t, s.handler, nil)
		for _, key := range []string{apitest.ReadKey, apitest.AllPermissionsKey} {
			c := openReadPipeline(t, dial, key)
			for _, op := range []string{"acquire", "hold", "resume", "renew", "release", "cancel", "abandon"} {
				c.send(fmt.Sprintf(`{"id":1,"op":%q,"name":"team-a","lease":%q}`, op, clientLeaseID))
				c.wantResponse(1, 400, "param", "op")
			}
			c.send(`{"id":2,"op":"keepalive"}`)
			c.wantResponse(2, 200, "holds", "[]")
		}
		if n := node.proposed(); n != 0 {
			t.Errorf("%d commands reached the node", n)
		}
		writer := openPipeline(t, dial, "Authorization: Bearer "+apitest.WriteKey)
		writer.send(getSmallLock)
		writer.wantResponse(1, 400, "param", "op")
		for what, tt := range map[string]struct {
			c    pipelineClient
			want int
		}{
			"commands with a read key": {openPipeline(t, dial, "Authorization: Bearer "+apitest.ReadKey), 403},
			"reads with a write key":   {openReadPipeline(t, dial, apitest.WriteKey), 403},
			"reads with a wrong key":   {openReadPipeline(t, dial, "wrong"), 401},
			"reads on the ops address": {openReadPipeline(t, serveHandler(t, s.api.OpsHandler(), nil), apitest.ReadKey), 404},
		} {
			if got := tt.c.resp.StatusCode; got != tt.want {
				t.Errorf("%s: got status %d, want %d", what, got, tt.want)
			}
		}
	})
}

func TestReadPipeline_KeyRevoked_Closes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newKeyring(t, apitest.AuthFile)
		c := openReadPipeline(t, serve(t, httpapi.Config{Node: newFakeNode(), Keys: ring}), apitest.ReadKey)
		c.send(getSmallLock)
		c.wantResponse(1, 200)
		loadKeys(t, ring, keysFileWithout(t, "reader"))
		if _, err := c.in.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("got %v, want EOF", err)
		}
	})
}

func TestReadPipeline_ManyIdle_TakeNoStreamSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := newAPI(httpapi.Config{Node: newFakeNode(), ConnectionLimit: 64})
		dial := serveHandler(t, api.Handler(), nil)
		open := 0
		for openReadPipeline(t, dial, "unused").resp.StatusCode == http.StatusOK {
			open++
		}
		if open != 4 || api.OpenStreams() != 0 {
			t.Errorf("%d read pipelines took %d stream slots, want 4 and 0", open, api.OpenStreams())
		}
		c := openPipeline(t, dial)
		c.send(`{"id":1,"op":"acquire","name":"a"}`)
		c.wantResponse(1, 201)
	})
}

func TestReadPipeline_Flood_IsLimitedLikePlainRequests(t *testing.T) {
	for connections, want := range map[int]int32{
		0:  pipeline.MaxRunningReads,
		64: 38, // the key's share of 52 request slots, without the pipeline's own
	} {
		synctest.Test(t, func(t *testing.T) {
			var queries atomic.Int32
			s := newSharedSidecar(t, newStateNode(0, func(ctx context.Context, _ *lease.QueryResult) {
				queries.Add(1)
				<-ctx.Done()
			}), connections)
			c := openReadPipeline(t, serveHandler(t, s.handler, nil), greedyKey)
			c.send(strings.Repeat(getSmallLock+"\n", 2*pipeline.MaxRunningReads))
			synctest.Wait()
			if commands, _, _ := s.api.PipelineStats(); queries.Load() != want || commands != 0 {
				t.Errorf("%d queries took %d slots of commands, want %d and 0", queries.Load(), commands, want)
			}
			s.wantServedAtOnce(victimKey, formRequest("POST", "/v1/locks/a", ""))
		})
	}
}

func TestReadPipeline_SlowReadersOfLargeResults_AreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newStateNode(0, func(context.Context, *lease.QueryResult) {})
		node.hold = nodeWithHold(newFakeHold(holding)).hold
		s := newSharedSidecar(t, node, 0)
		dial := serveHandler(t, s.handler, nil)
		holder := openPipeline(t, dial, "Authorization: Bearer "+greedyKey)
		holder.send(`{"id":1,"op":"hold","name":"team-a"}`)
		holder.readFields()
		for range 12 { // the responses for each take 5 MiB, of which the network buffers a part
			openReadPipeline(t, dial, greedyKey).send(strings.Repeat(getLargeElection+"\n", pipeline.MaxRunningReads))
			time.Sleep(100 * time.Millisecond)
		}
		usage := s.api.BudgetUsage()
		if _, evicted := s.rejected.Load("responses team"); !evicted || usage["responses"]["team"] > 1 || usage["reads"]["team"] > 0 {
			t.Errorf("evicted: %t, usage: %v", evicted, usage)
		}
		s.wantServedAtOnce(victimKey, formRequest("GET", "/v1/elections/team-a.e", ""))
		if _, _, held := s.api.PipelineStats(); held != 1 {
			t.Errorf("%d locks are held, want 1", held)
		}
	})
}

func TestReadPipeline_ReplicaLags_IsThrottledLikePlainRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newLaggingSidecar(t)
		c := openReadPipeline(t, serveHandler(t, s.handler, nil), greedyKey)
		count := 0
		for start := time.Now(); time.Since(start) < 100*time.Millisecond && count < 100; count++ {
			c.send(getSmallLock)
			c.wantResponse(1, 200)
		}
		if count < 50 || count > 62 {
			t.Errorf("served %d reads, want 50 to 62", count)
		}
	})
}
