package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
)

// pipelineConn is a POST /v1/pipeline stream shared by many clients. Like conn, it parses only what it needs.
type pipelineConn struct {
	conn  net.Conn
	ready chan struct{}

	mu      sync.Mutex
	out     []byte
	lastID  uint64
	pending map[uint64]*pipelineRequest
	err     error
}

// pipelineRequest is a client's in-flight request. Each client has at most one.
type pipelineRequest struct {
	done   chan struct{}
	status int
	lease  string
}

func openPipeline(addr string) (*pipelineConn, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &pipelineConn{conn: conn, ready: make(chan struct{}, 1), pending: map[uint64]*pipelineRequest{}}
	_, err = fmt.Fprintf(conn, "POST /v1/pipeline HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n", addr)
	if err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 64<<10), &http.Request{Method: http.MethodPost})
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	if err != nil {
		return nil, err
	}
	go p.writeLoop()
	go p.readLoop(bufio.NewReaderSize(resp.Body, 64<<10))
	return p, nil
}

// writeLoop sends all buffered requests as one HTTP chunk whenever p.ready is signaled.
func (p *pipelineConn) writeLoop() {
	var chunk, spare []byte
	for range p.ready {
		p.mu.Lock()
		out := p.out
		p.out = spare[:0]
		p.mu.Unlock()
		spare = out
		if len(out) == 0 { // an empty chunk would terminate the body
			continue
		}
		chunk = append(strconv.AppendUint(chunk[:0], uint64(len(out)), 16), "\r\n"...)
		chunk = append(append(chunk, out...), "\r\n"...)
		if _, err := p.conn.Write(chunk); err != nil {
			return // readLoop fails too
		}
	}
}

func (p *pipelineConn) readLoop(in *bufio.Reader) {
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			p.fail(err)
			return
		}
		id, rest, _ := bytes.Cut(bytes.TrimPrefix(line, []byte(`{"id":`)), []byte(`,"status":`))
		number, _ := strconv.ParseUint(string(id), 10, 64)
		p.mu.Lock()
		req := p.pending[number]
		delete(p.pending, number)
		p.mu.Unlock()
		if req == nil || len(rest) < 3 {
			continue
		}
		req.status, _ = strconv.Atoi(string(rest[:3]))
		if _, after, found := bytes.Cut(rest, []byte(`"lease":"`)); found {
			lease, _, _ := bytes.Cut(after, []byte{'"'})
			req.lease = string(lease)
		}
		req.done <- struct{}{}
	}
}

func (p *pipelineConn) fail(err error) {
	p.conn.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
	for _, req := range p.pending {
		req.status = 0
		req.done <- struct{}{}
	}
	p.pending = nil
}

// do sends a request and waits for its response. The parts are concatenated to form the JSON fields that follow the
// ID.
func (p *pipelineConn) do(req *pipelineRequest, want int, parts ...string) error {
	p.mu.Lock()
	if p.err != nil {
		p.mu.Unlock()
		return p.err
	}
	p.lastID++
	p.pending[p.lastID] = req
	p.out = strconv.AppendUint(append(p.out, `{"id":`...), p.lastID, 10)
	for _, part := range parts {
		p.out = append(p.out, part...)
	}
	p.out = append(p.out, "}\n"...)
	select {
	case p.ready <- struct{}{}:
	default:
	}
	p.mu.Unlock()
	<-req.done
	if req.status != want {
		return fmt.Errorf("pipelined request: status %d", req.status)
	}
	return nil
}
