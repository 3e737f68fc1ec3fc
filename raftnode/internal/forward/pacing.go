package forward

import (
	"math/rand/v2"
	"time"
)

// reconnectTimePerNode is the share of the reconnect window for each node. It is about the CPU time that a voter needs
// for the TLS handshakes of one proxy.
const reconnectTimePerNode = time.Millisecond

// ReconnectWindow returns the period over which proxies spread their attempts to find and reach a new leader. It is 0
// on a member and in a small cluster.
func (c *Client) ReconnectWindow() time.Duration {
	view := c.cfg.Peers.View()
	if !view.IsLarge() || c.cfg.Replica.Instance() != nil {
		return 0
	}
	return time.Duration(len(view.Nodes)) * reconnectTimePerNode
}

// dialJitter returns a random addition to the delay between dials, so that the proxies rejected by an overloaded leader
// do not all reconnect at the same time.
func (c *Client) dialJitter() time.Duration { return rand.N(2*c.ReconnectWindow() + 1) }

// LeaderConnForRequest is like LeaderConn, and also signals RecentRequest.
func (c *Client) LeaderConnForRequest() (*Conn, error) {
	c.recentRequest.Notify()
	return c.LeaderConn()
}

// RecentRequest returns a channel that is signaled if a request has been made since the leader last responded to a
// ping. If the leader has failed, that request is waiting for a new one.
func (c *Client) RecentRequest() <-chan struct{} { return c.recentRequest }

// HasActiveClients reports whether clients hold or wait for resources through this node.
func (c *Client) HasActiveClients() bool { return c.cfg.HasActiveClients() }

// forgetLostLeader is called when the connection to a leader has broken. A proxy in a large cluster then waits for a
// member to name the leader, whether the same one or another. Otherwise hundreds of proxies would keep dialing a failed
// leader, and then ask every member to relay their connections to it.
func (c *Client) forgetLostLeader(leader string) {
	if c.ReconnectWindow() > 0 && c.cfg.Peers.ClearLeaderHint(leader) {
		c.cfg.Peers.LeaderChange.NotifyAll()
	}
}

// DialTimeout returns the timeout for dialing the leader directly. It is longer in a large cluster, because a proxy that
// gives up on a busy leader wastes the handshake and makes the leader busier.
func (c *Client) DialTimeout() time.Duration {
	return c.cfg.PeerPort.WithRTTAllowance(directDialTimeout + c.ReconnectWindow())
}
