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

// In a partial network partition, a node may be unable to reach the leader although other members can. It then
// connects to the leader through one of those members. The relay only copies bytes, and the two endpoints verify each
// other (see peer/relay.go), so a relayed connection has the same guarantees as a direct one.

// connectViaRelay connects to the leader through the first member whose route passes testRoute. It returns nil if
// none does.
func (c *Client) connectViaRelay(ctx context.Context, leader string) *Conn {
	ctx, cancel := context.WithTimeout(ctx, 2*c.cfg.Port.WithRTT(hopTimeout))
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
			conn, h, err := c.cfg.Port.DialViaRelay(ctx, peer.KindForward, leader, id)
			if err != nil {
				c.RecordRejection(leader, err)
				return
			}
			if c.testRoute(ctx, conn) != nil {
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

// testRoute echoes routeTestBytes over a new connection. If that fails, it closes the connection and returns an
// error. This detects routes that only pass small packets, on which dials without TLS and pings succeed but requests
// do not.
func (c *Client) testRoute(ctx context.Context, conn net.Conn) error {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	conn.SetDeadline(time.Now().Add(c.cfg.Port.WithRTT(routeTestTimeout)))
	_, err := conn.Write(appendFrame(nil, 0, frameEcho, make([]byte, routeTestBytes)))
	if err == nil {
		_, _, _, err = readFrame(bufio.NewReader(conn)) // the echo is the only frame that can arrive
	}
	if err != nil {
		conn.Close()
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// reroute looks for a better route to the leader while current is in use. It prefers the direct route, and tries a
// relay if the direct route fails its test. It returns the connection to use from now on.
func (c *Client) reroute(ctx context.Context, current *Conn) *Conn {
	leaderCtx, cancel := c.leaderContext(ctx, current.leader)
	defer cancel()
	direct, h, err := c.dial(leaderCtx, current.leader)
	if err != nil {
		return current // for example, the leader has not offered another reverse connection yet
	}
	c.suspect = ""
	err = c.testRoute(leaderCtx, direct)
	var better *Conn
	switch {
	case err == nil && current.Via == "":
		direct.Close()
	case err == nil:
		c.unreachable = ""
		better = c.newConn(direct, h, "")
	case current.Via == "":
		better = c.connectViaRelay(leaderCtx, current.leader)
	}
	if better == nil {
		return current
	}
	c.draining.Go(func() { // let in-flight responses arrive; slower requests are retried
		select {
		case <-time.After(c.cfg.Port.WithRTT(dialTimeout)):
		case <-current.out.quit:
		case <-ctx.Done():
		}
		current.closeAndWait(errSuperseded)
	})
	return c.setConn(better)
}

// IsReplicating reports whether this node is a member that is receiving the log. Raft traffic is never relayed, so a
// member's replica falls behind while it can only reach the leader through a relay.
func (c *Client) IsReplicating() bool {
	conn, err := c.Conn()
	return c.cfg.Replica.Instance() != nil &&
		(err != nil || conn.Via == "" && c.cfg.Peers.View().HealthOf(c.cfg.Peers.Self.ID) == peers.Healthy)
}

// Relay relays another node's connection to the leader, provided that this node is connected to the leader directly.
// It returns when the relayed connection closes.
func (c *Client) Relay(conn net.Conn, from peer.Hello) {
	err := c.cfg.Port.Relay(conn, func(target string) bool {
		own, err := c.Conn()
		return err == nil && own.Via == "" && own.leader == target
	})
	if err != nil {
		c.cfg.Log.Debug("failed to relay sidecar to Raft leader", "sidecar", from.Name, "err", err)
	}
}
