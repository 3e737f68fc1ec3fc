package raftnode_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/test/support/history"
)

// manner is how promptly a program runs.
type manner int

const (
	prompt manner = iota
	busy          // reads late, and looks at its context only between items of work
	paused        // at times it does not run at all, as after SIGSTOP
	manners
)

// program uses the Go client of a sidecar, on the machine of that sidecar or on another one.
type program struct {
	storm    *raftnode.Storm
	recorder *history.Recorder
	name     string
	manner   manner
	rng      *rand.Rand // of its main goroutine
	sidecar  raftnode.StormSidecar
	near     bool
	address  string // of its machine, if that is not the sidecar's
	c        *client.Client
	http     *http.Transport

	mu       sync.Mutex
	dice     *rand.Rand      // of its connections
	stopped  chan struct{}   // not nil: it is paused until this is closed
	since    time.Duration   // what its clock shows while it is paused
	returned map[string]bool // leases of which a release was answered
}

func newProgram(s *raftnode.Storm, recorder *history.Recorder, i int) *program {
	p := &program{storm: s, recorder: recorder, manner: manner(s.Rand.IntN(int(manners))), returned: map[string]bool{},
		rng: rand.New(rand.NewPCG(s.Rand.Uint64(), 1)), dice: rand.New(rand.NewPCG(s.Rand.Uint64(), 2))}
	p.sidecar, p.near = s.Sidecars[s.Rand.IntN(len(s.Sidecars))], s.Rand.IntN(3) > 0
	p.name = fmt.Sprintf("p%d-%s-%s", i, [...]string{"prompt", "busy", "paused"}[p.manner], p.sidecar.Name)
	p.address = fmt.Sprintf("192.0.2.%d", i+1)
	p.c, p.http = p.client(func() string { return p.sidecar.Name }, p.near, p.address)
	return p
}

// cutOff cuts the network between the program's machine and its sidecar, one way or both.
func (p *program) cutOff(lasts time.Duration) {
	here, there, net := p.address, p.sidecar.Name, p.storm.Net
	ways := [][2]string{{here, there}, {there, here}}
	for _, w := range [][][2]string{ways, ways[:1], ways[1:]}[p.rng.IntN(3)] {
		net.Cut(w[0], w[1])
		time.AfterFunc(lasts, func() { net.Heal(w[0], w[1]) })
	}
}

// client makes a client, which runs on the clock of the program. Each connection leads to the
// sidecar that to returns.
func (p *program) client(to func() string, near bool, address string) (*client.Client, *http.Transport) {
	base := "http://198.51.100.1"
	if near {
		base, address = "http://localhost", "127.0.0.1"
	}
	host := p.storm.Net.Host(address)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		c, err := host.Dial(ctx, to()+raftnode.APIPort)
		if err != nil {
			return nil, err
		}
		return &programConn{c, p}, nil
	}}
	c, err := client.New(base+raftnode.APIPort, client.WithTransport(witness{transport, p}), client.WithOwner(p.name))
	if err != nil {
		panic(err)
	}
	setClock(c, p.clock)
	return c, transport
}

// setClock makes a client use a clock of the test. The clock is not part of the client's API, and
// the bubble does not fake CLOCK_BOOTTIME, which the client reads.
func setClock(c *client.Client, clock func() time.Duration) {
	now := reflect.ValueOf(c).Elem().FieldByName("now")
	now = reflect.NewAt(now.Type(), now.Addr().UnsafePointer()).Elem()
	now.Set(reflect.MakeFunc(now.Type(), func([]reflect.Value) []reflect.Value {
		instant, at := reflect.New(now.Type().Out(0)).Elem(), clock()
		*(*time.Time)(instant.FieldByName("mono").Addr().UnsafePointer()) = time.Unix(0, 0).Add(at)
		*(*time.Duration)(instant.FieldByName("boot").Addr().UnsafePointer()) = at
		return []reflect.Value{instant}
	}))
}

// clock reads the clock of the program's machine. It stands still while the program is paused:
// nothing in the program can notice the time then.
func (p *program) clock() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped != nil {
		return p.since
	}
	return p.sidecar.Clock.Boot()
}

// pause stops the program. When it goes on, the caller acts first.
func (p *program) pause(d time.Duration) {
	now := p.clock()
	p.mu.Lock()
	p.since, p.stopped = now, make(chan struct{})
	p.mu.Unlock()
	time.Sleep(d)
	p.mu.Lock()
	close(p.stopped)
	p.stopped = nil
	p.mu.Unlock()
}

// runs returns when the program is not paused.
func (p *program) runs() {
	p.mu.Lock()
	stopped := p.stopped
	p.mu.Unlock()
	if stopped != nil {
		<-stopped
	}
}

// dawdle waits as long as a goroutine of a busy program waits for a processor.
func (p *program) dawdle() {
	p.mu.Lock()
	late := time.Duration(0)
	if p.manner == busy && p.dice.IntN(2) == 0 {
		late = time.Duration(p.dice.IntN(3000)) * time.Millisecond
	}
	p.mu.Unlock()
	time.Sleep(late)
}

// programConn is a connection of a program. It is read and written only while the program runs.
type programConn struct {
	net.Conn
	p *program
}

func (c *programConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.p.dawdle()
	c.p.runs()
	return n, err
}

func (c *programConn) Write(b []byte) (int, error) {
	c.p.runs()
	return c.Conn.Write(b)
}

// witness notes which leases were given back for certain.
type witness struct {
	http.RoundTripper
	p *program
}

func (w witness) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.RoundTripper.RoundTrip(r)
	if err == nil && r.Method == http.MethodDelete &&
		(resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusGone) {
		w.p.mu.Lock()
		defer w.p.mu.Unlock()
		w.p.returned[r.URL.Path] = true
	}
	return resp, err
}
