package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// conn is a client's HTTP/1.1 connection. It parses only what it needs, because the load generator shares the machine
// with the nodes that it measures.
type conn struct {
	net.Conn
	in           *bufio.Reader
	host         string
	out          []byte
	responseBody []byte
	httpClient   *http.Client // if not nil, sends the requests instead of Conn
}

func dial(addr string) (*conn, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, in: bufio.NewReaderSize(c, 16<<10), host: addr}, nil
}

// do sends a request with a form body and returns the status code. The response body remains in c.body until the next
// call.
func (c *conn) do(method, path, form string) (int, error) {
	if c.httpClient != nil {
		return c.doWithNetHTTP(method, path, form)
	}
	c.out = append(c.out[:0], method...)
	c.out = append(append(append(c.out, ' '), path...), " HTTP/1.1\r\nHost: "...)
	c.out = append(append(c.out, c.host...), "\r\n"...)
	if form != "" {
		c.out = append(c.out, "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: "...)
		c.out = append(strconv.AppendInt(c.out, int64(len(form)), 10), "\r\n"...)
	}
	c.out = append(append(c.out, "\r\n"...), form...)
	if _, err := c.Write(c.out); err != nil {
		return 0, err
	}
	return c.readResponse()
}

// doWithNetHTTP is like do, but costs what it would cost an application, which includes decoding the response.
func (c *conn) doWithNetHTTP(method, path, form string) (int, error) {
	req, err := http.NewRequest(method, "http://"+c.host+path, strings.NewReader(form))
	if err != nil {
		return 0, err
	}
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	resp, err := c.httpClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if c.responseBody, err = io.ReadAll(resp.Body); err != nil {
		return 0, err
	}
	var decoded struct{ Lease string }
	return resp.StatusCode, json.Unmarshal(c.responseBody, &decoded)
}

func (c *conn) readResponse() (int, error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return 0, err
	}
	if len(line) < 12 {
		return 0, fmt.Errorf("malformed status line %q", line)
	}
	status, err := strconv.Atoi(string(line[9:12]))
	if err != nil {
		return 0, err
	}
	length := 0
	for {
		line, err = c.in.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		if len(line) <= 2 {
			break
		}
		if v, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(v))); err != nil {
				return 0, err
			}
		}
	}
	if cap(c.responseBody) < length {
		c.responseBody = make([]byte, length)
	}
	c.responseBody = c.responseBody[:length]
	_, err = io.ReadFull(c.in, c.responseBody)
	return status, err
}

// responseField returns a string field of the JSON response.
func (c *conn) responseField(name string) string {
	_, after, ok := bytes.Cut(c.responseBody, []byte(`"`+name+`":"`))
	if !ok {
		return ""
	}
	value, _, _ := bytes.Cut(after, []byte{'"'})
	return string(value)
}
