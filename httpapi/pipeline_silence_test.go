package httpapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/pipeline"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// silenceFixture is a pipeline with one hold, in fake time. The hold's TTL is 15 s.
type silenceFixture struct {
	pipelineClient
	node  *fakeNode
	hold  *fakeHold
	audit *safeBuffer
}

// runWithHold opens a hold with the given JSON fields, reads the first response, and calls test.
func runWithHold(t *testing.T, state locks.HoldState, fields string, test func(*testing.T, silenceFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := silenceFixture{hold: newFakeHold(state), audit: &safeBuffer{}}
		f.node = nodeWithHold(f.hold)
		audit := slog.New(slog.NewTextHandler(f.audit, nil))
		f.pipelineClient = openPipeline(t, serve(t, httpapi.Config{Node: f.node, AuditLogger: audit}))
		if err := f.conn.SetDeadline(time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		f.send(`{"id":1,"name":"a","lease":"` + clientLeaseID + `",` + fields + `}`)
		f.readFields()
		test(t, f)
	})
}

// wantOpenFor checks that the hold is not closed during the next d.
func (f silenceFixture) wantOpenFor(d time.Duration) {
	f.t.Helper()
	select {
	case how := <-f.hold.ended:
		f.t.Fatalf("hold was closed %s", how)
	case <-time.After(d):
	}
}

// wantClosedAfter checks that the hold is closed for silence no sooner than after d, and at most 200 ms later.
func (f silenceFixture) wantClosedAfter(d time.Duration) {
	f.t.Helper()
	f.wantOpenFor(d)
	select {
	case how := <-f.hold.ended:
		if how != "by silence" {
			f.t.Fatalf("hold was closed %s, want by silence", how)
		}
	case <-time.After(200 * time.Millisecond):
		f.t.Fatalf("hold is still open after %v", d)
	}
}

// nextMessage returns the next line other than the sidecar's own keepalive events.
func (f silenceFixture) nextMessage() map[string]any {
	for {
		if fields := f.readFields(); fields["event"] != "keepalive" {
			return fields
		}
	}
}

const campaignFields = `"op":"hold","kind":"election"`

func TestPipeline_SilentClient_LosesHoldAtLimit(t *testing.T) {
	for fields, limit := range map[string]time.Duration{
		campaignFields:                          15 * time.Second,
		campaignFields + `,"max_silence":"1m"`:  time.Minute,
		campaignFields + `,"max_silence":"off"`: 0,
		`"op":"resume","kind":"election"`:       15 * time.Second,
		`"op":"hold"`:                           0,
		`"op":"hold","max_silence":"20s"`:       20 * time.Second,
		`"op":"resume","max_silence":"1s"`:      15 * time.Second, // a shorter limit would be unsafe
	} {
		t.Run(fields, func(t *testing.T) {
			runWithHold(t, holding, fields, func(t *testing.T, f silenceFixture) {
				for range 3 {
					f.wantOpenFor(14 * time.Second)
					f.send(`{"id":2,"op":"keepalive"}`)
					f.nextMessage()
				}
				if limit == 0 {
					f.wantOpenFor(5 * time.Minute)
					if got := f.hold.silence().Round(time.Second); got != 5*time.Minute {
						t.Errorf("silence reported to the cluster = %v, want 5m", got)
					}
					return
				}
				f.wantClosedAfter(limit - 10*time.Millisecond) // the keepalive response took some time to arrive
				if got := f.nextMessage(); got["event"] != "lost" || got["reason"] != "client_silent" {
					t.Errorf("got %v, want a loss with reason client_silent", got)
				}
				if !regexp.MustCompile(`msg=released .*token=17 reason=client_silent`).MatchString(f.audit.String()) {
					t.Errorf("audit log has no release for silence:\n%s", f.audit)
				}
				f.send(`{"id":3,"op":"keepalive"}`)
				if got := f.nextMessage(); fmt.Sprint(got["holds"]) != "[]" {
					t.Errorf("keepalive response after the loss = %v, want no holds", got)
				}
			})
		})
	}
}

func TestPipeline_SilentStandby_LeavesQueue(t *testing.T) {
	for _, fields := range []string{campaignFields, campaignFields + `,"max_silence":"off"`} {
		runWithHold(t, waiting, fields, func(t *testing.T, f silenceFixture) {
			f.wantClosedAfter(14990 * time.Millisecond)
			if got := f.nextMessage(); got["code"] != "lease_ended" || got["reason"] != "client_silent" {
				t.Errorf("got %v, want lease_ended with reason client_silent", got)
			}
		})
	}
}

func TestPipeline_SilentStandbyElected_GetsNoFurtherTTL(t *testing.T) {
	for _, fields := range []string{campaignFields, campaignFields + `,"max_silence":"off"`} {
		runWithHold(t, waiting, fields, func(t *testing.T, f silenceFixture) {
			f.wantOpenFor(10 * time.Second)
			f.hold.update(func(s *locks.HoldState) { *s = holding })
			f.wantClosedAfter(4990 * time.Millisecond)
		})
	}
}

func TestPipeline_ElectedStandbyWithoutLimit_KeepsLeadership(t *testing.T) {
	runWithHold(t, waiting, campaignFields+`,"max_silence":"off"`, func(t *testing.T, f silenceFixture) {
		f.hold.update(func(s *locks.HoldState) { *s = holding })
		f.wantResponse(1, 201)
		f.send(`{"id":2,"op":"keepalive"}`)
		f.wantOpenFor(5 * time.Minute)
	})
}

func TestPipeline_ClientHalfCloses_CountsAsSilent(t *testing.T) {
	runWithHold(t, holding, campaignFields, func(t *testing.T, f silenceFixture) {
		f.closeBody()
		f.wantClosedAfter(15 * time.Second)
	})
}

// The sidecar stops reading when too many releases are in progress, so it cannot see the client's keepalives.
func TestPipeline_Backpressure_DoesNotCountAsSilence(t *testing.T) {
	runWithHold(t, holding, campaignFields, func(t *testing.T, f silenceFixture) {
		unblock := make(chan struct{})
		f.node.do = func(_ context.Context, c lease.Command) (locks.TimedResult, error) {
			<-unblock
			return grantedResult(c), nil
		}
		release := `{"id":2,"op":"release","name":"b","lease":"` + clientLeaseID + `b"}`
		f.send(strings.Repeat(release+"\n", pipeline.MaxRunning) + release)
		f.wantOpenFor(time.Minute)
		close(unblock)
		for range pipeline.MaxRunning + 1 {
			f.nextMessage()
		}
		f.wantClosedAfter(14990 * time.Millisecond)
	})
}

// After a pause of the sidecar, its timer fires before it has read what the client sent during the pause.
func TestPipeline_KeepAliveReadJustAfterLimit_KeepsHold(t *testing.T) {
	runWithHold(t, holding, campaignFields, func(t *testing.T, f silenceFixture) {
		f.wantOpenFor(15*time.Second + 30*time.Millisecond)
		f.send(`{"id":2,"op":"keepalive"}`)
		f.wantClosedAfter(15 * time.Second)
	})
}

func TestPipeline_InvalidMaxSilence_IsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openPipeline(t, serve(t, httpapi.Config{Node: newFakeNode()}))
		for _, value := range []string{`"14s"`, `"20s","ttl":"30s"`, `"0s"`, `"-20s"`, `"25h"`,
			`"20"`, `"never"`, `20`} {
			c.send(`{"id":1,"op":"hold","name":"a","max_silence":` + value + `}`)
			c.wantResponse(1, 400, "code", "invalid_request", "param", "max_silence")
		}
		c.send(`{"id":1,"op":"renew","name":"a","max_silence":"1m"}`)
		c.wantResponse(1, 400, "code", "invalid_request", "param", "max_silence")
	})
}
