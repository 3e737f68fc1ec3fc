package raftnode_test

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/socketid"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// intermediary is what lies between a program and its sidecars. It closes connections while the program keeps relying
// on its grants (issue 65). The program then resumes its holds, or stops at their deadlines.
//
// A TCP proxy can close a connection with a FIN or a reset. Without a proxy there is still a firewall, which can only
// reset it.
type intermediary struct {
	isProxy bool

	mu        sync.Mutex
	conns     []net.Conn // to the sidecars; some may be closed already
	downUntil time.Time  // new connections are refused until then
}

// dial connects to a sidecar through the intermediary.
func (im *intermediary) dial(ctx context.Context, from *simnet.Host, addr string) (net.Conn, error) {
	c, err := from.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	if time.Now().Before(im.downUntil) {
		simnet.Abort(c)
		return nil, &net.OpError{Op: "dial", Net: "sim", Err: syscall.ECONNREFUSED}
	}
	im.conns = append(im.conns, c)
	if im.isProxy && from.Name() == simnet.Loopback {
		return localProxyConn{c}, nil
	}
	return c, nil
}

// localProxyConn is a program's connection to a proxy on loopback, as opposed to the proxy's connection to the sidecar.
type localProxyConn struct{ net.Conn }

func (localProxyConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(simnet.Loopback), Port: 8000}
}

// closeFault makes an intermediary close all its connections.
type closeFault struct {
	reset  bool          // with a reset instead of a FIN
	outage time.Duration // for how long it then refuses new connections
}

// randomFault returns a fault whose outage is either absent, brief, or about as long as a TTL.
func (im *intermediary) randomFault(rng *rand.Rand) closeFault {
	maxOutage := []time.Duration{0, 500 * time.Millisecond, 500 * time.Millisecond, 4 * time.Second}[rng.IntN(4)]
	return closeFault{
		reset:  !im.isProxy || rng.IntN(4) == 0,
		outage: time.Duration(rng.Float64() * float64(maxOutage)).Round(time.Millisecond),
	}
}

func (im *intermediary) inject(f closeFault) {
	im.mu.Lock()
	defer im.mu.Unlock()
	for _, c := range im.conns {
		if f.reset {
			simnet.Abort(c)
		} else {
			c.Close()
		}
	}
	im.conns = nil
	im.downUntil = time.Now().Add(f.outage)
}

// socketDescriber sets the Sidelock-Socket header, which the client omits when it is given a transport. It describes a
// loopback connection as the client does, and vouches for a remote connection if that has no proxy.
type socketDescriber struct {
	http.RoundTripper
	p *simProgram
}

func (d socketDescriber) RoundTrip(r *http.Request) (*http.Response, error) {
	header := r.Header.Clone()
	r = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) {
			id := socketid.TCP(got.Conn.LocalAddr(), got.Conn.RemoteAddr())
			if id == "" && !d.p.path.isProxy {
				id = api.SocketDirect
			}
			header.Set(api.SocketHeader, id)
		},
	}))
	r.Header = header
	resp, err := d.RoundTripper.RoundTrip(r)
	if err == nil && resp.Header.Get(api.OnDisconnectHeader) == api.OnDisconnectRelease &&
		header.Get(api.SocketHeader) != api.SocketDirect {
		d.p.nemesis.Count(raftnode.StatProvenDirect, 1)
	}
	return resp, err
}
