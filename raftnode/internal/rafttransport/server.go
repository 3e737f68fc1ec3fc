package rafttransport

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// inboundIdleTimeout is how long an accepted Raft connection may be idle between requests.
const inboundIdleTimeout = 5 * time.Minute

// serveConn is the Mux handler for Raft connections. The Mux closes the connection when it returns.
func (t *Transport) serveConn(conn net.Conn, h peer.Hello) {
	id := raft.ServerID(h.NodeID)
	activity := t.addConn(id)
	if activity == nil {
		return
	}
	defer t.removeConn(id)
	stop := context.AfterFunc(t.ctx, func() { conn.Close() })
	defer stop()

	in := newInboundConn(conn, activity)
	responses := responseLossDetector{sender: &t.rpcSender, leader: id, conn: conn}
	for {
		req, err := in.awaitRequest()
		if err != nil {
			if errors.Is(err, errMalformedMessage) { // a disconnect is not an error on this node
				t.cfg.Log.Error("failed to decode Raft request", "peer", h.Name, "error", err)
			}
			return
		}
		responses.observe(req)
		body, err := t.serveRequest(id, req, in.stream.r)
		if t.ctx.Err() != nil || t.cfg.BeforeSend() != nil {
			return
		}
		if in.respond(body, err) != nil || req.Snapshot != nil { // snapshot data may be left unread
			return
		}
	}
}

// serveRequest returns the body of the response to req. data is the input that follows the request.
func (t *Transport) serveRequest(from raft.ServerID, req *request, data io.Reader) (any, error) {
	switch {
	case req.Append != nil:
		t.cfg.OnClusterTime(req.Append.Term, req.ClusterTime)
		return t.inbox.submit(req.Append, nil)
	case req.Snapshot != nil:
		t.cfg.OnClusterTime(req.Snapshot.Term, 0) // it may be the first request of a new term
		return t.inbox.submit(req.Snapshot, io.LimitReader(data, req.Snapshot.Size))
	case req.Vote != nil:
		return t.inbox.submit(req.Vote, nil)
	case req.PreVote != nil:
		body, err := t.inbox.submit(req.PreVote, nil)
		if resp, ok := body.(*raft.RequestPreVoteResponse); ok {
			t.inbox.reviewPreVote(req.PreVote, resp)
		}
		return body, err
	case req.TimeoutNow != nil:
		return t.inbox.submit(req.TimeoutNow, nil)
	case req.Probe != nil:
		return t.serveProbe(from, req.Probe)
	}
	return nil, errUnknownRequest
}

// inboundConn is an accepted connection. Only one goroutine uses it at a time.
type inboundConn struct {
	conn        net.Conn
	stream      *messageStream
	activity    *inboundActivity // shared by all connections from the same peer
	readTimeout time.Duration
}

func newInboundConn(conn net.Conn, activity *inboundActivity) *inboundConn {
	c := &inboundConn{conn: conn, activity: activity}
	c.stream = newMessageStream(bufio.NewReaderSize(c, requestBufferBytes), bufio.NewWriter(conn))
	return c
}

// awaitRequest reads the next request. After its first byte, ioStallTimeout applies to it and to any snapshot data.
func (c *inboundConn) awaitRequest() (*request, error) {
	c.readTimeout = inboundIdleTimeout
	if _, err := c.stream.r.Peek(1); err != nil {
		return nil, err
	}
	c.readTimeout = ioStallTimeout
	return c.stream.readRequest()
}

// Read implements io.Reader, and records that the connection is waiting for data.
func (c *inboundConn) Read(b []byte) (int, error) {
	_ = c.conn.SetReadDeadline(time.Now().Add(c.readTimeout)) // the read reports a closed connection
	c.activity.startRead()
	defer c.activity.finishRead()
	return c.conn.Read(b)
}

// respond sends failure, or body if failure is nil.
func (c *inboundConn) respond(body any, failure error) error {
	resp := response{Body: body}
	if failure != nil {
		resp = response{Error: failure.Error()}
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(ioStallTimeout)) // the write reports a closed connection
	return c.stream.write(&resp, nil)
}
