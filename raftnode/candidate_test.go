package raftnode

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/cli/candidate"
	sidelock "github.com/sidelock/sidelock/client"
)

// stand makes a candidate whose program runs on a machine of its own and uses the sidecar of h.
func (w *world) stand(name string, h *host, ttl time.Duration) *candidate.Candidate {
	w.t.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return w.net.Host(name).Dial(ctx, h.name+APIPort)
	}}
	c, err := sidelock.New("http://localhost"+APIPort, sidelock.WithTransport(transport))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(transport.CloseIdleConnections)
	began := time.Now()
	return candidate.Stand(c, candidate.Options{Election: "boss", Value: name, Owner: name, TTL: ttl,
		Clock: func() time.Duration { return time.Since(began) }, Report: func(error) {}})
}

// A program enters an election and ends before it has the answer. Its sidecar then gives the lead
// back at once. Others must not have been promised that this program leads.
func TestCandidate_EndsBeforeAnswer_BreaksNoPromise(t *testing.T) {
	const lasting = 5 * time.Second
	var releases sync.WaitGroup
	for how, end := range map[string]func(*world, *candidate.Candidate){
		"crash": func(w *world, _ *candidate.Candidate) { w.net.Kill("first") },
		"release": func(_ *world, x *candidate.Candidate) {
			releases.Go(func() { _ = x.Release(within(time.Minute), lasting) })
		},
	} {
		t.Run(how, func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				near, far := w.leader(), w.follower()
				w.mustHold(far, lockCommand("other", "x", time.Minute, 1)) // opens the session of far
				w.net.Delay(near.name, far.name, 200*time.Millisecond)     // also answers to commands
				first := w.stand("first", far, 2*lasting)
				time.Sleep(100 * time.Millisecond)
				second := w.stand("second", near, 2*lasting)
				time.Sleep(50 * time.Millisecond)
				promised := second.Leader(within(time.Second), lasting)
				until := time.Now().Add(lasting)
				end(w, first)
				for promised != "" && time.Now().Before(until) {
					if now := second.Leader(within(time.Second), lasting); now != "" && now != promised {
						t.Errorf("%q leads, and %q was to lead for another %v", now, promised, time.Until(until))
						break
					}
					time.Sleep(100 * time.Millisecond)
				}
				for _, x := range []*candidate.Candidate{first, second} {
					_ = x.Release(within(time.Second), 0)
				}
				releases.Wait()
			}, func(w *world) { w.serves = true })
		})
	}
}
