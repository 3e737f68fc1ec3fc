package chaos

import (
	"bytes"
	"net"
	"sync"
	"time"
)

// gate delays or holds back the bytes on some connections. It is open at first.
type gate struct {
	mu      sync.Mutex
	cut     bool
	answers bool // cut holds back only what goes to the near ends
	delay   time.Duration
	changed chan struct{} // closed and replaced when cut or delay changes
	pipes   map[*pipe]struct{}
}

func newGate() *gate { return &gate{changed: make(chan struct{}), pipes: map[*pipe]struct{}{}} }

// set changes the gate, also for bytes that wait already.
func (g *gate) set(change func(*gate)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(g)
	close(g.changed)
	g.changed = make(chan struct{})
}

// pass waits until bytes that arrived at came may go on to the near end, if near is set, or to the far
// end. It returns false if done is closed first.
func (g *gate) pass(came time.Time, near bool, done <-chan struct{}) bool {
	for {
		g.mu.Lock()
		cut, changed, left := g.cut && (near || !g.answers), g.changed, time.Until(came.Add(g.delay))
		g.mu.Unlock()
		if !cut && left <= 0 {
			return true
		}
		var due <-chan time.Time
		var timer *time.Timer
		if !cut {
			timer = time.NewTimer(left)
			due = timer.C
		}
		select {
		case <-due:
		case <-changed:
		case <-done:
		}
		if timer != nil {
			timer.Stop()
		}
		select {
		case <-done:
			return false
		default:
		}
	}
}

// reset resets every open connection at once.
func (g *gate) reset() {
	g.mu.Lock()
	pipes := make([]*pipe, 0, len(g.pipes))
	for p := range g.pipes {
		pipes = append(pipes, p)
	}
	g.mu.Unlock()
	for _, p := range pipes {
		p.abort()
	}
}

// pipe is one connection that passes a gate, in both directions.
type pipe struct {
	gate *gate
	near net.Conn // to the client that dialed
	far  net.Conn // to the target; nil until it is dialed
	done chan struct{}
	once sync.Once
	mu   sync.Mutex // guards far
}

func (g *gate) admit(near net.Conn) *pipe {
	p := &pipe{gate: g, near: near, done: make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pipes[p] = struct{}{}
	return p
}

// abort closes both ends with a reset.
func (p *pipe) abort() { p.close(true) }

// close closes both ends. Bytes that were written still arrive, unless reset is set.
func (p *pipe) close(reset bool) {
	p.once.Do(func() {
		close(p.done)
		p.gate.mu.Lock()
		delete(p.gate.pipes, p)
		p.gate.mu.Unlock()
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range []net.Conn{p.near, p.far} {
		if c == nil {
			continue
		}
		if tcp, ok := c.(*net.TCPConn); ok && reset {
			_ = tcp.SetLinger(0) // the connection may be closed already
		}
		c.Close()
	}
}

// connect dials the target once the gate is open. It then sends said, the bytes that were read from
// the near end already. They are delayed three times: before them, TCP sends a packet in each direction.
func (p *pipe) connect(target string, said []byte) bool {
	for range 3 {
		if !p.gate.pass(time.Now(), false, p.done) {
			return false
		}
	}
	far, err := net.DialTimeout("tcp", target, probeWithin)
	if err != nil {
		return false
	}
	p.mu.Lock()
	p.far = far
	p.mu.Unlock()
	select {
	case <-p.done: // aborted meanwhile, before far was known
		far.Close()
		return false
	default:
	}
	_, err = far.Write(said)
	return err == nil
}

// run copies bytes until both directions have ended.
func (p *pipe) run() {
	var both sync.WaitGroup
	both.Go(func() { p.carry(p.far, p.near) })
	both.Go(func() { p.carry(p.near, p.far) })
	both.Wait()
}

// chunk is a piece of data in transit.
type chunk struct {
	bytes []byte
	came  time.Time
}

const (
	chunkBytes  = 32 << 10
	chunksUnder = 64 // in transit in one direction; no more is read from the sender
)

// carry copies bytes from one end to the other through the gate. The end of the data is passed on
// like the bytes before it. A failed write resets both ends.
func (p *pipe) carry(to, from net.Conn) {
	way := make(chan chunk, chunksUnder)
	go func() {
		defer close(way)
		buf := make([]byte, chunkBytes)
		for {
			n, err := from.Read(buf)
			select {
			case way <- chunk{bytes.Clone(buf[:n]), time.Now()}:
			case <-p.done:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	last := time.Now()
	for c := range way {
		last = c.came
		if !p.gate.pass(c.came, to == p.near, p.done) {
			return
		}
		if _, err := to.Write(c.bytes); err != nil {
			p.abort()
			return
		}
	}
	if p.gate.pass(last, to == p.near, p.done) {
		_ = to.(*net.TCPConn).CloseWrite() // an error shows in the other direction
	}
}
