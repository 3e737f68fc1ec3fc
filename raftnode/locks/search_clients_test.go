package locks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/sidelock/sidelock/lease"
)

var searchNames = []string{"a", "b", "c"}

// searchClient sends each request through any of the sidecars.
type searchClient struct {
	*search
	name  string
	rng   *rand.Rand
	count int
	id    lease.ID // used again and again, for as long as that is possible; or ""
}

func newSearchClient(s *search, i int) *searchClient {
	return &searchClient{search: s, name: fmt.Sprint("client", i), rng: rand.New(rand.NewPCG(s.seed, uint64(i+1)))}
}

func (c *searchClient) sidecar() *Service { return c.sidecars[c.rng.IntN(len(c.sidecars))].Load() }

func (c *searchClient) chance(percent int) bool { return c.rng.IntN(100) < percent }

func (c *searchClient) upTo(d time.Duration) time.Duration {
	return time.Duration(c.rng.Int64N(int64(d)))
}

func (c *searchClient) freshID() lease.ID {
	c.count++
	return lease.ID(fmt.Sprintf("%s-%03d-0123456789abcdefghijklmn", c.name, c.count))
}

func (c *searchClient) ttl() time.Duration { return time.Second + c.upTo(9*time.Second) }

// do sends a command other than an acquire.
func (c *searchClient) do(cmd lease.Command) (Outcome, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	return c.sidecar().Do(ctx, cmd)
}

// once uses a lease for something.
func (c *searchClient) once() {
	if c.id == "" || c.chance(25) {
		c.id = c.freshID()
	}
	cmd := lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: searchNames[c.rng.IntN(3)], Lease: c.id,
		Owner: c.name, Given: lease.GivenLease, TTL: c.ttl(), Limit: 1}
	switch {
	case c.chance(25):
		cmd.Space = lease.Elections
	case cmd.Name != "c" && c.chance(30):
		cmd.More = []string{"c"}
	}
	switch {
	case c.chance(20):
		c.useManyLocks()
	case c.chance(40):
		c.hold(cmd)
	default:
		c.acquire(cmd)
	}
}

// acquire asks until there is an answer, and then works.
func (c *searchClient) acquire(cmd lease.Command) {
	for range 1 + c.rng.IntN(3) {
		out, err := c.ask(cmd)
		if err != nil {
			continue
		}
		if out.Code == lease.LeaseEnded {
			c.id = ""
		}
		if out.Code == lease.OK {
			c.work(cmd)
		}
		return
	}
}

// ask sends an acquire in one of the ways that the API has. Some clients disconnect meanwhile.
func (c *searchClient) ask(cmd lease.Command) (out Outcome, err error) {
	wait := []time.Duration{0, c.upTo(time.Second), c.upTo(8 * time.Second)}[c.rng.IntN(3)]
	ctx, cancel := context.WithTimeout(c.t.Context(), wait+5*time.Second)
	defer cancel()
	if c.chance(25) {
		defer time.AfterFunc(c.upTo(3*time.Second), cancel).Stop()
	}
	cmd.Attempt = c.rng.Uint64()
	c.recordRequest(&cmd)
	switch {
	case cmd.Space == lease.Elections:
		cmd.Wait = true
		out, err = c.sidecar().Do(ctx, cmd)
	case wait == 0 && c.chance(50):
		out, err = startAndWait(ctx, c.sidecar(), cmd)
	default:
		out, err = c.sidecar().Acquire(ctx, cmd, wait)
	}
	c.recordAnswer(&cmd, out.Code, err)
	if err == nil && out.Code == lease.OK && out.Standing == lease.Holding {
		c.recordHeld(&cmd, out.Token, out.ValidFor)
	}
	return out, err
}

// work renews a lease for a while. Most clients then release it, and the others die.
func (c *searchClient) work(cmd lease.Command) {
	renewal := lease.Command{Op: lease.OpRenew, Space: cmd.Space, Name: cmd.Name, Lease: cmd.Lease}
	for range c.rng.IntN(4) {
		time.Sleep(c.upTo(cmd.TTL / 2))
		out, err := c.renew(renewal)
		switch {
		case err != nil:
		case out.Code != lease.OK:
			return
		case out.Standing == lease.Holding:
			c.recordHeld(&cmd, out.Token, out.ValidFor)
		}
	}
	if c.chance(85) {
		c.recordStop(cmd.Lease)
		renewal.Op = lease.OpRelease
		if !c.release(renewal) {
			c.id = "" // the release may still be applied
		}
	}
}

// renew renews a lease. A candidate can wait for a change.
func (c *searchClient) renew(cmd lease.Command) (Outcome, error) {
	if cmd.Space == lease.Locks || c.chance(50) {
		return c.do(cmd)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	return c.sidecar().RenewUntilChange(ctx, cmd, c.upTo(2*time.Second))
}

// release sends a release until it is answered. It returns false if the client gives up before.
func (c *searchClient) release(cmd lease.Command) bool {
	for range 3 {
		if _, err := c.do(cmd); err == nil {
			return true
		}
	}
	return false
}

// hold keeps a place through one connection after the other.
func (c *searchClient) hold(cmd lease.Command) {
	for range 1 + c.rng.IntN(3) {
		wait := []time.Duration{0, c.upTo(4 * time.Second), c.upTo(4 * time.Second), time.Minute}[c.rng.IntN(4)]
		cmd.Attempt = c.rng.Uint64()
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		c.recordRequest(&cmd)
		h, out, err := c.sidecar().Hold(ctx, cmd, wait)
		cancel()
		c.recordAnswer(&cmd, out.Code, err)
		switch {
		case err != nil:
			continue
		case h == nil:
			if out.Code == lease.LeaseEnded {
				c.id = ""
			}
			return
		}
		told := c.follow(h, &cmd)
		lost, release := h.State().Lost != "", c.chance(60)
		if release && !lost { // otherwise it may work on until the deadline that it knows
			c.recordStop(cmd.Lease)
		}
		c.note("%.12s ends its hold of %v: lost %v, release %v, told %v", cmd.Lease, cmd.Names(), lost, release, told)
		h.End(Ending{Release: release, Told: told, Latest: c.chance(75)})
		if lost || release {
			return
		}
	}
}

// follow watches a hold for a while. It reports whether the client was told that it holds the name.
func (c *searchClient) follow(h Hold, cmd *lease.Command) (told bool) {
	for until := time.Now().Add(c.upTo(12 * time.Second)); time.Now().Before(until); {
		now := h.State()
		switch {
		case now.Lost == WaitOver:
			c.recordAnswer(cmd, lease.WaitTimeout, nil)
			return told
		case now.Lost != "":
			return told
		case now.Standing == lease.Holding:
			told = true
			c.recordHeld(cmd, now.Token, now.ValidFor)
		}
		select {
		case <-h.Changed():
		case <-time.After(100 * time.Millisecond):
		}
	}
	return told
}

// useManyLocks uses an explicit lease for several locks.
func (c *searchClient) useManyLocks() {
	l := lease.Command{Op: lease.OpCreateLease, Lease: c.freshID(), Owner: c.name, TTL: c.ttl(), Given: lease.GivenLease}
	if out, err := c.do(l); err != nil || out.Code != lease.OK {
		return
	}
	held := map[string]lease.Token{}
	for range 2 + c.rng.IntN(8) {
		one := lease.Command{Space: lease.Locks, Name: searchNames[c.rng.IntN(len(searchNames))], Lease: l.Lease}
		one.Token = held[one.Name]
		switch {
		case c.chance(30):
			if !c.renewMany(l.Lease, held) {
				return
			}
		case one.Token == 0:
			one.Op, one.Owner, one.TTL, one.Limit, one.Given = lease.OpAcquire, c.name, l.TTL, 1, lease.GivenLease
			if out, err := c.ask(one); err == nil && out.Standing == lease.Holding {
				held[one.Name] = out.Token
			}
		default:
			delete(held, one.Name)
			c.recordStop(l.Lease, one.Name)
			one.Op = lease.OpRelease
			if !c.release(one) {
				return
			}
		}
		time.Sleep(c.upTo(l.TTL / 3))
	}
	c.recordStop(l.Lease)
	_, _ = c.do(lease.Command{Op: lease.OpRevokeLease, Lease: l.Lease}) // or it expires
}

// renewMany renews an explicit lease with the locks that it holds. It returns false if the lease is
// over.
func (c *searchClient) renewMany(id lease.ID, held map[string]lease.Token) bool {
	out, err := c.do(lease.Command{Op: lease.OpRenewLease, Lease: id})
	if err != nil {
		return true
	}
	for _, p := range out.Places {
		if p.Standing == lease.Holding && held[p.Name] == p.Token {
			c.recordHeld(&lease.Command{Space: p.Space, Name: p.Name, Lease: id}, p.Token, out.ValidFor)
		}
	}
	return out.Code == lease.OK
}
