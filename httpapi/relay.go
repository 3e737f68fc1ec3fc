package httpapi

import (
	"bufio"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/raftnode"
)

const (
	// relayResponseTimeout is how long a proxy node waits for a member to start an event stream.
	relayResponseTimeout = 3 * time.Second
	// relayIdleTimeout is how long a relayed stream may be idle before the member is considered to have failed.
	relayIdleTimeout = EventsKeepAliveInterval + 5*time.Second
	// maxStalenessToServeRelay is how stale a member's replica may become before it closes its event streams, so that
	// their clients resume from another member.
	maxStalenessToServeRelay = 5 * time.Second
	// relayBufferSize is the size in bytes of the buffer through which a stream is copied.
	relayBufferSize = 16 << 10
)

// A proxy node has no replica, so it relays a member's event stream over the peer port. The member sends the stream
// in the client's format, and the proxy copies it unchanged. If the member stops, the stream is closed and the client
// resumes it.

// keyPrefixesHeader carries the name prefixes of the client's API key from a proxy node to a member, which then sends
// only events for those names. The header is repeated for each prefix, and omitted if the key covers every name.
//
// Do not rename the header or replace it with another. During an upgrade, an older member would ignore the new header
// and send events for every name.
const keyPrefixesHeader = "Sidelock-Scope"

// callerHeader carries the client's [budget.Caller] from a proxy node to a member, so that a caller has one share of the
// member however many proxies it uses. It is empty for the proxy's local clients, which the member identifies by the
// proxy's address.
const callerHeader = "Sidelock-Caller"

// relayEvents relays a member's event stream to the client. It tries the members in turn for at most RequestTimeout.
func relayEvents(req *request, ctx context.Context) *problem {
	p := &problem{code: raftnode.CodeNodeNotReady,
		detail: "this sidecar is a proxy and could not reach a cluster member to relay events from; " +
			"try another sidecar, or retry shortly"}
	deadline := time.Now().Add(RequestTimeout)
	for _, member := range req.api.node.MembersToRelayEventsFrom() {
		timeout := min(relayResponseTimeout, time.Until(deadline))
		if timeout <= 0 {
			break
		}
		status, err := relayFromMember(req, ctx, member, time.Now().Add(timeout))
		switch {
		case err != nil:
			req.api.log.Debug("failed to relay events from member", "member", member, "err", err)
		case status == http.StatusOK:
			return nil
		case status == http.StatusTooManyRequests:
			p = &problem{code: raftnode.CodeOverloaded,
				detail: "the cluster members have reached their limit on event streams for proxies; " +
					"connect to a member directly, or retry shortly"}
		}
	}
	return p
}

// relayFromMember forwards the client's request to a member, which must start responding before deadline. If the response
// is a stream, relayFromMember copies it to the client until either side closes it, ctx is done, or the stream is idle
// for too long.
func relayFromMember(req *request, ctx context.Context, member string, deadline time.Time) (status int, err error) {
	dialCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := req.api.node.DialEvents(dialCtx, member)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(deadline) // if it fails, so does what follows
	r := &http.Request{Method: req.httpReq.Method, URL: req.httpReq.URL, Host: "member", Header: http.Header{
		"Accept": req.httpReq.Header["Accept"], lastEventIDHeader: req.httpReq.Header[lastEventIDHeader], keyPrefixesHeader: req.key.Prefixes()}}
	r.Header.Set(callerHeader, string(req.caller))
	if err := r.Write(conn); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return 0, err
	}
	if resp.StatusCode != http.StatusOK {
		return resp.StatusCode, nil
	}
	index, _ := strconv.ParseUint(resp.Header.Get(indexHeader), 10, 64)
	req.openStream(index)
	for buf := make([]byte, relayBufferSize); ; {
		_ = conn.SetDeadline(time.Now().Add(relayIdleTimeout))
		n, err := resp.Body.Read(buf)
		if n > 0 && req.writeWithinBudget(buf[:n], StreamWriteTimeout) != nil || err != nil {
			return resp.StatusCode, nil
		}
	}
}
