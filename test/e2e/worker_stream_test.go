//go:build e2e

package e2e_test

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// runStream holds a resource with a stream. If the connection breaks, the client either resumes on another sidecar or
// gives up.
func (w *worker) runStream(ctx context.Context, name string, ttl, wait time.Duration) {
	g, pairs := w.newAttempt(name, ttl)
	g.streamed = true
	s := w.openHold(g, append(pairs, "wait", wait.String())...)
	defer func() { s.Close() }()
	if s.Status != http.StatusOK || !w.awaitGrant(s, g, wait) {
		return
	}
	w.h.mu.Lock()
	w.h.grants = append(w.h.grants, g)
	w.h.recordAck(g.grantedAt)
	w.h.mu.Unlock()
	times := 1 + w.rng.IntN(5)
	if w.rng.IntN(6) == 0 {
		times += 15 // long enough to span a fault
	}
	for range times {
		w.h.fencedWrite(g)
		switch err := w.readFrames(s, g, w.randomDuration(time.Millisecond, 300*time.Millisecond)); {
		case errors.Is(err, testcluster.ErrFrameTimeout):
		case errors.Is(err, errLost):
			return
		default: // the sidecar is down
			w.recordRenewalsStopped(g, ttl)
			s.Close()
			if w.rng.IntN(3) == 0 {
				w.h.fencedWrite(g)
				return
			}
			again := w.resume(ctx, g, pairs)
			if again == nil {
				return
			}
			s = again
		}
	}
	w.h.fencedWrite(g)
	w.h.mu.Lock()
	if now := time.Now(); now.Before(g.safeUntil) {
		g.safeUntil = now
	}
	g.released = true
	w.h.mu.Unlock()
	if w.rng.IntN(3) == 0 {
		s.Kill()
	}
}

func (w *worker) openHold(g *observedGrant, pairs ...string) *testcluster.Stream {
	s := w.randomNode().WithStreamTimeout(requestTimeout).Hold("/v1/"+g.name, pairs...)
	w.countOutcome(s.Response, "GET") // counted as a write only when granted
	return s
}

// awaitGrant reads the stream until the resource is granted. It returns false if the stream breaks, the claim is
// lost, or the wait times out.
func (w *worker) awaitGrant(s *testcluster.Stream, g *observedGrant, wait time.Duration) bool {
	for first, end := true, time.Now().Add(wait+requestTimeout); ; first = false {
		f, err := s.Next(time.Until(end))
		if err != nil {
			return false
		}
		switch f.Event {
		case "held", "leading":
			g.token, g.grantedAt = f.Token, f.ReceivedAt
			if first {
				g.index, g.immediate = s.Index(), true
			}
			w.h.mu.Lock()
			w.recordDeadline(g, f)
			w.h.mu.Unlock()
			return true
		case "lost":
			return false
		}
	}
}

// recordDeadline records the deadline carried by a frame.
func (w *worker) recordDeadline(g *observedGrant, f testcluster.Frame) {
	g.safeUntil = f.SafeDeadline()
	g.earliestExpiry = g.safeUntil
	g.latestExpiry = f.ReceivedAt.Add(time.Hour) // the sidecar keeps renewing
}

// recordRenewalsStopped records that the lease is no longer being renewed.
func (w *worker) recordRenewalsStopped(g *observedGrant, ttl time.Duration) {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	g.latestExpiry = time.Now().Add(ttl)
}

// errLost is returned when a stream delivers a "lost" frame.
var errLost = errors.New("lost")

// readFrames processes the stream's frames for the given duration. It returns ErrFrameTimeout if the stream is still
// healthy afterward.
func (w *worker) readFrames(s *testcluster.Stream, g *observedGrant, duration time.Duration) error {
	for end := time.Now().Add(duration); ; {
		f, err := s.Next(time.Until(end))
		if err != nil {
			return err
		}
		w.h.mu.Lock()
		switch f.Event {
		case "keepalive", "jeopardy":
			w.recordDeadline(g, f)
			if f.Event == "jeopardy" {
				w.h.warned++
			}
		case "lost":
			if f.ReceivedAt.Before(g.safeUntil) {
				w.h.addViolation("%s: token %d was reported lost %s before the last deadline: %s", g.name, g.token, g.safeUntil.Sub(f.ReceivedAt), f)
			}
			err = errLost
		default:
			w.h.addViolation("%s: token %d got unexpected event %s", g.name, g.token, f)
		}
		w.h.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// resume tries to reopen the hold with the same lease on any sidecar until the last deadline passes.
func (w *worker) resume(ctx context.Context, g *observedGrant, pairs []string) *testcluster.Stream {
	for ctx.Err() == nil && time.Now().Before(g.safeUntil) {
		s := w.openHold(g, pairs...)
		if s.Status == http.StatusOK {
			if f, err := s.Next(requestTimeout); err == nil {
				if w.checkResumed(g, f) {
					return s
				}
				s.Close()
				return nil
			}
		}
		s.Close()
		if s.Status == http.StatusGone {
			w.h.mu.Lock()
			if s.ReceivedAt.Before(g.safeUntil) {
				w.h.addViolation("%s: token %d was gone %s before the last deadline: %s", g.name, g.token, g.safeUntil.Sub(s.ReceivedAt), s.Response)
			}
			w.h.mu.Unlock()
			return nil
		}
		sleep(ctx, 20*time.Millisecond)
	}
	return nil
}

// checkResumed checks the first frame of a resumed stream and reports whether the resource is still held.
func (w *worker) checkResumed(g *observedGrant, f testcluster.Frame) bool {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	if f.Event == "held" || f.Event == "leading" {
		if f.Token != g.token {
			w.h.addViolation("%s: token %d was resumed as %s", g.name, g.token, f)
		}
		w.recordDeadline(g, f)
		w.h.resumed++
		return true
	}
	if f.ReceivedAt.Before(g.safeUntil) {
		w.h.addViolation("%s: token %d was resumed %s before its last deadline as %s", g.name, g.token, g.safeUntil.Sub(f.ReceivedAt), f)
	}
	return false
}
