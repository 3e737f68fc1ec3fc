package forward

import (
	"bufio"
	"context"
	"net"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// If one link of the network is broken, a sidecar may not reach the Raft leader, although other members
// do. It then connects to the leader through one of them. The member between only copies bytes, and both ends
// check each other (peer/relay.go). So everything that holds for a direct connection holds for this one.

// connectThrough connects to the Raft leader through the first member whose way there passes the test. It
// returns nil if none does.
func (c *Client) connectThrough(ctx context.Context, leader string) *Conn {
	ctx, cancel := context.WithTimeout(ctx, 2*c.cfg.Port.Within(hopTimeout))
	defer cancel()
	var first *Conn
	var mu sync.Mutex
	var dials sync.WaitGroup
	relays := 0
	for id := range c.cfg.Peers.Members() {
		if id == leader || id == c.cfg.Peers.Self.ID || relays == maxRelays {
			continue
		}
		relays++
		dials.Go(func() {
			conn, h, err := c.cfg.Port.DialThrough(ctx, peer.KindForward, leader, id)
			if err != nil {
				c.NoteRefusal(leader, err)
				return
			}
			if c.test(ctx, conn) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if first != nil {
				conn.Close()
				return
			}
			first = c.newConn(conn, h, id)
			cancel()
		})
	}
	dials.Wait()
	return first
}

// test returns an error, and closes a new connection, unless testBytes travel there and back over it. Some
// paths let only small packets pass: without TLS, dials and pings succeed there, and requests do not.
func (c *Client) test(ctx context.Context, conn net.Conn) error {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	conn.SetDeadline(time.Now().Add(c.cfg.Port.Within(testTimeout)))
	_, err := conn.Write(appendFrame(nil, 0, frameEcho, make([]byte, testBytes)))
	if err == nil {
		_, _, _, err = readFrame(bufio.NewReader(conn)) // nothing else arrives
	}
	if err != nil {
		conn.Close()
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// improve looks for a better way to the Raft leader while a connection is in use: directly, or through
// another member if the direct way fails the test. It returns the connection to use from now on.
func (c *Client) improve(ctx context.Context, used *Conn) *Conn {
	looking, cancel := c.whileLeader(ctx, used.leader)
	defer cancel()
	direct, h, err := c.dial(looking, used.leader)
	if err != nil {
		return used // for example, the leader has not lent another connection yet
	}
	c.doubted = ""
	err = c.test(looking, direct)
	var better *Conn
	switch {
	case err == nil && used.Via == "":
		direct.Close()
	case err == nil:
		c.missing = ""
		better = c.newConn(direct, h, "")
	case used.Via == "":
		better = c.connectThrough(looking, used.leader)
	}
	if better == nil {
		return used
	}
	c.replaced.Go(func() { // answers may be on their way; requests that take longer are sent again
		select {
		case <-time.After(c.cfg.Port.Within(dialTimeout)):
		case <-used.out.quit:
		case <-ctx.Done():
		}
		used.end(errUnused)
	})
	return c.use(better)
}

// Replicates reports whether this node is a member that the log reaches. Raft does not use relays, so the
// replica of a member stays behind while it reaches the Raft leader only through another one.
func (c *Client) Replicates() bool {
	conn, err := c.Conn()
	return c.cfg.Replica.Member() != nil &&
		(err != nil || conn.Via == "" && c.cfg.Peers.View().Judge(c.cfg.Peers.Self.ID) == peers.Well)
}

// Relay connects another sidecar to the Raft leader, if this one is connected to it directly. It
// returns when the connection has ended.
func (c *Client) Relay(conn net.Conn, from peer.Hello) {
	err := c.cfg.Port.Relay(conn, func(target string) bool {
		own, err := c.Conn()
		return err == nil && own.Via == "" && own.leader == target
	})
	if err != nil {
		c.cfg.Log.Debug("could not connect another sidecar to the Raft leader", "sidecar", from.Name, "err", err)
	}
}
