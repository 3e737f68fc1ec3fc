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

// dialJitter returns a random addition to the delay between dials, so that proxies that an overloaded leader has turned
// away do not all return at once.
func (c *Client) dialJitter() time.Duration { return rand.N(c.ReconnectWindow() + 1) }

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

// isRelayWorthTrying reports whether the unreachable leader may still be alive. A proxy in a large cluster can take
// longer than relayFallbackDelay to learn that the leader was replaced, so it first waits for a member to confirm that
// leader. Otherwise every failover would make hundreds of proxies ask all members for a relay.
func (c *Client) isRelayWorthTrying() bool {
	return c.ReconnectWindow() == 0 || c.cfg.Peers.LeaderHintReportedAt().After(c.unreachableSince)
}
