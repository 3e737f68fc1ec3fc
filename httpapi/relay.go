package httpapi

import (
	"bufio"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/raftnode"
)

// An agent has no replica, so it relays the event stream of a member. The connection uses the peer
// port. The member sends the stream in the format for the client, and the agent does not change it.
// If the member stops, the stream ends and the client resumes it.

// scopeHeader limits a relayed stream to the names that the client's API key covers. There is one
// header for each prefix of the key, and none if the key covers every name. So do not rename it, and do
// not limit a stream by another header: a member of an earlier release would send every name.
const scopeHeader = "Sidelock-Scope"

// relayEvents sends the event stream of a member to the client. It tries members for at most
// RequestTimeout.
func relayEvents(q *call, ctx context.Context) *problem {
	p := &problem{code: raftnode.NotReady,
		detail: "this sidecar is an agent, and no member of the group could be reached that sends it events; ask another sidecar, or again shortly"}
	end := time.Now().Add(RequestTimeout)
	for _, member := range q.api.node.EventMembers() {
		limit := min(relayAnswer, time.Until(end))
		if limit <= 0 {
			break
		}
		status, err := relay(q, ctx, member, time.Now().Add(limit))
		switch {
		case err != nil:
			q.api.log.Debug("a member sends no events", "member", member, "err", err)
		case status == http.StatusOK:
			return nil
		case status == http.StatusTooManyRequests:
			p = &problem{code: raftnode.Overloaded,
				detail: "the members of the group have no room for another event stream of an agent; ask one of them, or again shortly"}
		}
	}
	return p
}

// relay forwards the client's request to a member, which must begin to answer before a time. If the answer is a
// stream, relay copies it to the client until one of them ends it, ctx ends, or the member is silent for too long.
func relay(q *call, ctx context.Context, member string, before time.Time) (status int, err error) {
	dialing, cancel := context.WithDeadline(ctx, before)
	defer cancel()
	conn, err := q.api.node.DialEvents(dialing, member)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(before) // if it fails, so does what follows
	r := &http.Request{Method: q.r.Method, URL: q.r.URL, Host: "member", Header: http.Header{
		"Accept": q.r.Header["Accept"], lastEventHeader: q.r.Header[lastEventHeader], scopeHeader: q.key.Scope()}}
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
	q.stream(index)
	for buf := make([]byte, relayBuffer); ; {
		_ = conn.SetDeadline(time.Now().Add(relaySilence))
		n, err := resp.Body.Read(buf)
		if n > 0 && q.write(buf[:n], StreamWrite) != nil || err != nil {
			return resp.StatusCode, nil
		}
	}
}
