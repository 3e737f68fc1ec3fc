package httpapi

import (
	"bufio"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/raftnode"
)

// A proxy node has no replica, so it relays a member's event stream over the peer port. The member sends the stream
// in the client's format, and the proxy copies it unchanged. If the member stops, the stream is closed and the client
// resumes it.

// scopeHeader limits a relayed stream to the names that the client's API key covers. It is sent once for each of the
// key's prefixes, and omitted if the key covers every name. Do not rename it or restrict streams with a different
// header: a member running an earlier release would then send every name.
const scopeHeader = "Sidelock-Scope"

// relayEvents relays a member's event stream to the client. It tries the members in turn for at most RequestTimeout.
func relayEvents(req *request, ctx context.Context) *problem {
	p := &problem{code: raftnode.NotReady,
		detail: "this sidecar is a proxy and could not reach a cluster member to relay events from; " +
			"try another sidecar, or retry shortly"}
	deadline := time.Now().Add(RequestTimeout)
	for _, member := range req.api.node.EventSources() {
		timeout := min(relayResponseTimeout, time.Until(deadline))
		if timeout <= 0 {
			break
		}
		status, err := relayFrom(req, ctx, member, time.Now().Add(timeout))
		switch {
		case err != nil:
			req.api.log.Debug("failed to relay events from member", "member", member, "err", err)
		case status == http.StatusOK:
			return nil
		case status == http.StatusTooManyRequests:
			p = &problem{code: raftnode.Overloaded,
				detail: "the cluster members have reached their limit on event streams for proxies; " +
					"connect to a member directly, or retry shortly"}
		}
	}
	return p
}

// relayFrom forwards the client's request to a member, which must start responding before deadline. If the response
// is a stream, relayFrom copies it to the client until either side closes it, ctx is done, or the stream is idle for
// too long.
func relayFrom(req *request, ctx context.Context, member string, deadline time.Time) (status int, err error) {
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
		"Accept": req.httpReq.Header["Accept"], lastEventHeader: req.httpReq.Header[lastEventHeader], scopeHeader: req.key.Scope()}}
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
		if n > 0 && req.write(buf[:n], StreamWriteTimeout) != nil || err != nil {
			return resp.StatusCode, nil
		}
	}
}
