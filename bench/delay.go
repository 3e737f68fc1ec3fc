package main

// Like load.go, this file is also part of the peers module.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"time"
)

// startDelayRelay forwards TCP connections to target until ctx is done, and delays their data by half of rtt in each
// direction. It returns the address to connect to, which is target itself if rtt is zero. Unlike netem, the relay needs
// neither privileges nor a kernel module.
func startDelayRelay(ctx context.Context, target string, rtt time.Duration) (string, error) {
	if rtt == 0 {
		return target, nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil { // the node has not started yet
				in.Close()
				continue
			}
			go copyWithDelay(in, out, rtt/2)
			go copyWithDelay(out, in, rtt/2)
		}
	}()
	return l.Addr().String(), nil
}

// copyWithDelay copies src to dst and then closes dst. It keeps reading while data is in flight, so the delays of
// consecutive writes do not add up.
func copyWithDelay(dst io.WriteCloser, src io.Reader, delay time.Duration) {
	defer dst.Close()
	type segment struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan segment, 1024)
	go func() {
		defer close(inFlight)
		buf := make([]byte, 32<<10)
		for {
			n, err := src.Read(buf)
			inFlight <- segment{bytes.Clone(buf[:n]), time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()
	for s := range inFlight {
		time.Sleep(time.Until(s.due))
		_, _ = dst.Write(s.data) // if dst is broken, the copy in the opposite direction closes src
	}
}

// checkDelay fails if an operation took less than rtt. A commit and a linearizable read each need a round trip between
// two nodes, so such an operation must have bypassed the relays.
func (s loadStats) checkDelay(rtt time.Duration) error {
	if len(s.latencies) > 0 && s.latencies[0] < rtt {
		return fmt.Errorf("an operation took %v, which is less than the round trip of %v", s.latencies[0], rtt)
	}
	return nil
}
