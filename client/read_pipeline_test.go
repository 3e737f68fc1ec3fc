package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// readSidecar counts reads. In its responses, the token of the holder or leader is the number of the pipelined read, or
// zero for a plain one. It rejects the name "secret".
type readSidecar struct {
	t      *testing.T
	client *Client

	plain, pipelined, opened, closed atomic.Int32

	proxy         http.HandlerFunc // if set, it gets the requests that open a pipeline
	beforeRespond atomic.Pointer[func()]
}

func runWithReadSidecar(t *testing.T, f func(*testing.T, *readSidecar)) {
	t.Helper()
	runWithFakeSidecar(t, func(t *testing.T, fake *fakeSidecar) {
		s := &readSidecar{t: t, client: fake.newClient()}
		routes := http.NewServeMux()
		routes.HandleFunc("GET /v1/{kind}/{name}", s.serveGet)
		routes.HandleFunc("POST /v1/pipeline/reads", s.servePipeline)
		fake.Server.Handler = routes
		f(t, s)
	})
}

func resourceWithToken(token int32) string {
	holder := fmt.Sprintf(`{"token":%d,"metadata":{"k":"v"}}`, token)
	return `{"name":"a","leader":` + holder + `,"holders":[` + holder + `]}`
}

func (s *readSidecar) serveGet(w http.ResponseWriter, r *http.Request) {
	s.plain.Add(1)
	if r.PathValue("name") == "secret" {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"status":403,"code":"forbidden"}`)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprint(w, resourceWithToken(0))
}

func (s *readSidecar) servePipeline(w http.ResponseWriter, r *http.Request) {
	s.opened.Add(1)
	defer s.closed.Add(1)
	if s.proxy != nil {
		s.proxy(w, r)
		return
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	var req api.PipelineRequest
	for dec := json.NewDecoder(r.Body); dec.Decode(&req) == nil; {
		fields := `"status":200`
		if req.Op == "get" {
			fields += fmt.Sprintf(`,%q:%s`, req.Kind, resourceWithToken(s.pipelined.Add(1)))
		}
		if req.Name == "secret" {
			fields = `"status":403,"code":"forbidden"`
		}
		if f := s.beforeRespond.Swap(nil); f != nil {
			(*f)()
		}
		fmt.Fprintf(w, "{\"id\":%d,%s}\n", req.ID, fields)
		_ = control.Flush()
	}
}

func (s *readSidecar) read(count int, interval time.Duration) {
	s.t.Helper()
	for range count {
		if e, err := s.client.GetElection(background, "a"); err != nil || e.Leader == nil {
			s.t.Fatalf("got %+v, %v", e, err)
		}
		time.Sleep(interval)
		synctest.Wait()
	}
}

// startRead returns once the read is blocked. The channel gets the holder or leader, or is closed if ctx is canceled.
func (s *readSidecar) startRead(ctx context.Context, kind Kind) <-chan *Holder {
	result := make(chan *Holder, 1)
	go func() {
		defer close(result)
		if kind == KindLock {
			if holders, err := s.client.GetHolders(ctx, "a"); err == nil {
				result <- &holders[0]
			}
		} else if e, err := s.client.GetElection(ctx, "a"); err == nil {
			result <- e.Leader
		} else if !errors.Is(err, context.Canceled) {
			s.t.Error(err)
		}
	}()
	synctest.Wait()
	return result
}

func (s *readSidecar) wantCounts(plain, pipelined, opened, closed int32) {
	s.t.Helper()
	synctest.Wait()
	got := [...]int32{s.plain.Load(), s.pipelined.Load(), s.opened.Load(), s.closed.Load()}
	if want := [...]int32{plain, pipelined, opened, closed}; got != want {
		s.t.Errorf("plain reads, pipelined reads, opened and closed pipelines: got %v, want %v", got, want)
	}
}

func TestReadPipeline_IsOpenOnlyWhileReadsAreFrequent(t *testing.T) {
	runWithReadSidecar(t, func(_ *testing.T, s *readSidecar) {
		s.read(20, readPipelineTimeout)
		s.wantCounts(20, 0, 0, 0)
		s.read(100, readPipelineTimeout/10)
		s.wantCounts(30, 90, 1, 0)
		time.Sleep(readPipelineTimeout)
		s.wantCounts(30, 90, 1, 1)
		s.read(20, 0)
		s.wantCounts(40, 100, 2, 1)
	})
}

func TestReadPipeline_IdenticalReads_ShareOnlyUnsentRequest(t *testing.T) {
	runWithReadSidecar(t, func(t *testing.T, s *readSidecar) {
		s.read(readsBeforePipeline, 0)
		s.beforeRespond.Store(new(func() { time.Sleep(time.Millisecond) }))
		reads := []<-chan *Holder{
			s.startRead(background, KindElection), // the sidecar has its result, which is too old for all later reads
			s.startRead(background, KindElection), // its write blocks, so the remaining reads stay unsent
		}
		ctx, cancel := context.WithCancel(background)
		canceled := s.startRead(ctx, KindElection)
		for _, kind := range []Kind{KindElection, KindElection, KindLock, KindLock} {
			reads = append(reads, s.startRead(background, kind))
		}
		cancel()
		if h := <-canceled; h != nil {
			t.Errorf("the canceled read returned %+v", h)
		}
		for i, token := range []uint64{1, 2, 3, 3, 4, 4} {
			h := <-reads[i]
			if h == nil || h.Token != token || h.Metadata["k"] != "v" {
				t.Fatalf("read %d: got %+v, want token %d and unchanged metadata", i, h, token)
			}
			h.Token = 0
			clear(h.Metadata)
		}
		s.wantCounts(10, 4, 1, 0)
	})
}

func TestReadPipeline_Errors_MatchPlainRequests(t *testing.T) {
	runWithReadSidecar(t, func(t *testing.T, s *readSidecar) {
		s.read(readsBeforePipeline, 0)
		for name, want := range map[string]error{"secret": ErrForbidden, "a\xff": ErrInvalid} {
			if _, err := s.client.GetHolders(background, name); !errors.Is(err, want) {
				t.Errorf("%q: got %v, want %v", name, err, want)
			}
		}
		s.wantCounts(11, 1, 1, 0)
	})
}

func TestReadPipeline_Interrupted_FallsBackToPlainRequest(t *testing.T) {
	for name, interrupt := range map[string]func(*Client){
		"sidecar hangs":   func(*Client) { time.Sleep(2 * readPipelineTimeout) },
		"sidecar crashes": func(*Client) { panic(http.ErrAbortHandler) },
		"client closed":   func(c *Client) { _ = c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			runWithReadSidecar(t, func(_ *testing.T, s *readSidecar) {
				s.read(readsBeforePipeline, 0)
				s.beforeRespond.Store(new(func() { interrupt(s.client) }))
				s.read(1, 2*readPipelineTimeout)
				s.wantCounts(11, 1, 1, 1)
			})
		})
	}
}

func TestReadPipeline_ClientFailsOver_Reconnects(t *testing.T) {
	runWithReadSidecar(t, func(_ *testing.T, s *readSidecar) {
		addrs := s.client.balancer.setKnownAddrs("10.0.0.1", "10.0.0.2")
		s.read(15, 0)
		s.client.balancer.rotateAddrs(addrs)
		s.read(15, 0)
		s.wantCounts(20, 10, 2, 1)
	})
}

func TestReadPipeline_DeadlineExceeded_FailsOverLikePlainRequest(t *testing.T) {
	runWithReadSidecar(t, func(t *testing.T, s *readSidecar) {
		s.client.balancer.setKnownAddrs("10.0.0.1", "10.0.0.2")
		s.read(readsBeforePipeline, 0)
		s.beforeRespond.Store(new(func() { time.Sleep(readPipelineTimeout / 2) }))
		ctx, cancel := context.WithTimeout(background, readPipelineTimeout/5)
		defer cancel()
		if _, err := s.client.GetElection(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
		}
		if addr := (*s.client.balancer.addrs.Load())[0].ip; addr != "10.0.0.2" {
			t.Errorf("the client still uses %s", addr)
		}
		s.read(1, readPipelineTimeout)
		s.wantCounts(11, 1, 1, 1)
	})
}

func TestReadPipeline_Unsupported_DelaysNoReadAndBacksOff(t *testing.T) {
	for name, proxy := range map[string]http.HandlerFunc{
		"rejected": http.NotFound,
		"buffered": func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) },
	} {
		t.Run(name, func(t *testing.T) {
			runWithReadSidecar(t, func(t *testing.T, s *readSidecar) {
				s.proxy = proxy
				start := time.Now()
				s.read(200, readPipelineBackoff/100)
				s.wantCounts(200, 0, 2, 2)
				if delay := time.Since(start) - 2*readPipelineBackoff; delay != 0 {
					t.Errorf("the reads were delayed by %v", delay)
				}
			})
		})
	}
}

// requestCounter counts the requests for each of the three ways to reach a sidecar.
type requestCounter struct {
	http.Transport
	plain, holdPipelines, readPipelines atomic.Int32
}

func (c *requestCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	switch r.URL.Path {
	case "/v1/pipeline":
		c.holdPipelines.Add(1)
	case "/v1/pipeline/reads":
		c.readPipelines.Add(1)
	default:
		c.plain.Add(1)
	}
	return c.Transport.RoundTrip(r)
}

func TestReadPipeline_RealSidecar_UsesOwnConnection(t *testing.T) {
	counter := new(requestCounter)
	c, err := New("", WithTransport(counter))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	name := strings.Repeat(`"é/\`, 10)
	l := mustHold(t, c, name, LockOptions{})
	defer mustRelease(t, l)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	for reads := int32(0); reads-counter.plain.Load() < 10; reads++ {
		if holders, err := c.GetHolders(ctx, name); err != nil || len(holders) != 1 || holders[0].Token != l.Token() {
			t.Fatalf("got %+v, %v", holders, err)
		}
	}
	if holds, reads := counter.holdPipelines.Load(), counter.readPipelines.Load(); holds == 0 || reads == 0 {
		t.Errorf("opened %d pipelines for holds and %d for reads, want both", holds, reads)
	}
}

func TestGetElection_FirstSidecarHangs_FailsOverWithinDefaultTimeout(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, fake *fakeSidecar) {
		fake.Server.Handler = http.HandlerFunc(new(readSidecar).serveGet)
		c, err := New("http://locks.example.com")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var hung atomic.Value
		c.balancer.lookupHost = newTestBalancer("").lookupHost
		c.balancer.dialAddr = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if hung.CompareAndSwap(nil, addr); hung.Load() != addr {
				return fake.Dial(ctx, network, addr)
			}
			conn, peer := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, peer) }()
			return conn, nil
		}
		if _, err := c.GetElection(background, "a"); err != nil {
			t.Error(err)
		}
	})
}
