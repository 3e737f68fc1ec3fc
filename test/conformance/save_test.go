//go:build e2e

package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestClient_Save_IsVisibleToNextHolder saves binary data, a large value, an empty value, and finally no value.
func TestClient_Save_IsVisibleToNextHolder(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			saved := "-"
			for i, data := range []string{"00ff0a", strings.Repeat("ff", 31<<10), "", "-"} {
				task := fmt.Sprint("work", i)
				p.acquire(task, p.lockName("saved"), longTTL)
				p.send("load", task)
				if l := p.await(task, "loaded"); l.arg != saved {
					f.t.Errorf("%s: holder %d loads %.20q, want %.20q", p.name, i, l.arg, saved)
				}
				p.send("save", task, data)
				p.await(task, "saved")
				f.wantLastWriteToken(p.lockName("saved"), p.await(task, "acquired").arg)
				saved = data
				p.send("finish", task)
				p.await(task, "done")
			}
			if v, err := admin.New(f.competitor).GetValue(f.t.Context(), p.lockName("saved")); v != nil || err != nil {
				f.t.Errorf("%s: %v is left, %v", p.name, v, err)
			}
		}
	})
}

// TestClient_SaveAfterLockLost_IsRejected has a program resume from a pause with a pending save for a lock that it no
// longer holds.
func TestClient_SaveAfterLockLost_IsRejected(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			p.acquire("a", p.lockName("stale"), longTTL)
			p.send("save", "a", "04")
			p.await("a", "saved")
			token := p.token("a")
			p.signal(syscall.SIGSTOP)
			f.forceRelease(p.lockName("stale"), token)
			p.send("save", "a", "05")
			p.signal(syscall.SIGCONT)
			p.await("a", "lost")
			v, err := admin.New(f.competitor).GetValue(f.t.Context(), p.lockName("stale"))
			if err != nil || v == nil || string(v.Data()) != "\x04" {
				f.t.Errorf("%s: %+v is saved, %v", p.name, v, err)
			}
		}
	})
}

func TestClient_ForceReleaseDuringSave_ReportsReasonAndMessage(t *testing.T) {
	t.Parallel()
	sidecar := &realSidecar{t, testcluster.Start(t, 1).Nodes[0]}
	relay, pipelines := startPausableRelay(t, sidecar.API)
	for _, p := range startAll(t, relay) {
		lock := p.lockName("revoked")
		p.acquire("a", lock, longTTL, "ignore_loss=true")
		pipelines.whilePaused(func() {
			sidecar.forceRelease(lock, p.token("a"))
			p.send("save", "a", "04")
			if reason := p.await("a", "on-lost").arg; reason != "force_released" {
				t.Errorf("%s: the reason is %q, want force_released", p.name, reason)
			}
			if message := p.await("a", "save-failed").arg; !strings.Contains(message, "stuck") {
				t.Errorf("%s: save failed with %q, want the administrator's message", p.name, message)
			}
		})
		p.await("a", "lost")
		if l := sidecar.Get("/v1/locks/"+lock).Want(t, 200); len(l.Body.Holders) > 0 {
			t.Errorf("%s: the lock was not released: %s", p.name, l)
		}
	}
}

func TestClient_TransferDuringSave_ReportsReason(t *testing.T) {
	t.Parallel()
	sidecar := &realSidecar{t, testcluster.Start(t, 1).Nodes[0]}
	relay, pipelines := startPausableRelay(t, sidecar.API)
	for _, p := range startAll(t, relay) {
		election := p.lockName("mailer")
		p.send("lead", "a", election, longTTL, "ignore_loss=true")
		token := p.await("a", "acquired").arg
		standby := sidecar.Hold("/v1/elections/"+election, "ttl", "1h").WantStarted(t)
		standby.Await(testenv.Timeout, "standby")
		pipelines.whilePaused(func() {
			sidecar.AdminRequest("POST", "/v1/elections/"+election+"/transfer", "token", token).Want(t, 202)
			p.send("save", "a", "04")
			if reason := p.await("a", "on-lost").arg; reason != "transferred" {
				t.Errorf("%s: the reason is %q, want transferred", p.name, reason)
			}
		})
		standby.Await(testenv.Timeout, "leading")
	}
}

// startPausableRelay returns the URL of a relay to the sidecar at addr, and a gate for the responses of its pipelines.
// While they are paused, a client can detect a loss only through another request.
func startPausableRelay(t *testing.T, addr string) (string, *responseGate) {
	gate := new(responseGate)
	proxy := newReverseProxy(addr)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == "/v1/pipeline" {
			r.Body = gatedBody{r.Body, gate}
		}
		return nil
	}
	return startRelay(t, proxy.ServeHTTP), gate
}

// responseGate delays the data of each [gatedBody] that refers to it.
type responseGate struct{ paused sync.RWMutex }

func (g *responseGate) whilePaused(f func()) {
	g.paused.Lock()
	defer g.paused.Unlock()
	f()
}

type gatedBody struct {
	io.ReadCloser
	gate *responseGate
}

func (b gatedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.gate.paused.RLock()
	defer b.gate.paused.RUnlock()
	return n, err
}

// The write succeeds, but its response is lost, and so is the lock before the client can confirm it.
func TestClient_SaveResponseLost_ReportsUnknownOutcome(t *testing.T) {
	t.Parallel()
	sidecar := &realSidecar{t, testcluster.Start(t, 1).Nodes[0]}
	var dropped sync.Map // names of the locks whose response was dropped
	proxy := newReverseProxy(sidecar.API)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method != http.MethodPut || r.StatusCode != http.StatusOK {
			return nil
		}
		dropped.Store(path.Base(r.Request.URL.Path), true)
		return errors.New("response dropped")
	}
	relay := startRelay(t, func(w http.ResponseWriter, r *http.Request) {
		if _, retry := dropped.Load(path.Base(r.URL.Path)); retry && r.Method == http.MethodPut {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})

	for _, p := range startAll(t, relay) {
		lock := p.lockName("unknown")
		p.acquire("a", lock, longTTL)
		token := p.token("a")
		p.send("save", "a", "04")
		testcluster.Eventually(t, testenv.Timeout, "the value is written", func() error {
			if _, ok := dropped.Load(lock); !ok {
				return errors.New("no write has succeeded")
			}
			return nil
		})
		sidecar.forceRelease(lock, token)
		if message := p.await("a", "save-failed").arg; !strings.Contains(message, "may have") {
			t.Errorf("%s: save failed with %q, want an unknown outcome", p.name, message)
		}
	}
}

// TestClient_DelayedFirstSave_DoesNotRestoreDeletedValue keeps the first attempt of a program's first save from the
// sidecar, and delivers it after the program has retried the save and deleted the value.
func TestClient_DelayedFirstSave_DoesNotRestoreDeletedValue(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	var delayed sync.Map // the first write of each value, by its path
	proxy := newReverseProxy(n.API)
	relay := startRelay(t, func(w http.ResponseWriter, r *http.Request) {
		if _, seen := delayed.Load(r.URL.Path); !seen && r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body) // a truncated body fails the status check below
			write := httptest.NewRequest(r.Method, r.RequestURI, bytes.NewReader(body))
			write.Host, write.Header = r.Host, r.Header.Clone()
			delayed.Store(r.URL.Path, write)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})

	for _, p := range startAll(t, relay) {
		lock := p.lockName("delayed")
		p.acquire("a", lock, longTTL)
		for i, data := range []string{"04", "-"} {
			p.send("save", "a", data)
			p.awaitCount("a", "saved", i+1)
		}
		write, _ := delayed.Load("/v1/values/" + lock)
		response := httptest.NewRecorder()
		proxy.ServeHTTP(response, write.(*http.Request))
		if !strings.Contains(response.Body.String(), "version_mismatch") {
			t.Errorf("%s: the response to the delayed write is %d %s", p.name, response.Code, response.Body)
		}
		p.send("load", "a")
		if l := p.await("a", "loaded"); l.arg != "-" {
			t.Errorf("%s: the deleted value is back as %q", p.name, l.arg)
		}
	}
}

// newReverseProxy returns a proxy for the sidecar at addr that closes the client's connection if a request fails.
func newReverseProxy(addr string) *httputil.ReverseProxy {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	return proxy
}

// startRelay starts a server that can forward pipelines, and returns its URL.
func startRelay(t *testing.T, handle http.HandlerFunc) string {
	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex() // pipelines need it
		handle(w, r)
	}))
	t.Cleanup(func() {
		relay.CloseClientConnections()
		relay.Close()
	})
	return relay.URL
}

// wantLastWriteToken fails the test unless the last write of the lock's value carried the given token. Without a
// token, a former holder could overwrite the value.
func (f *fixture) wantLastWriteToken(lock, token string) {
	f.t.Helper()
	if _, ok := f.faultInjector.(*realSidecar); !ok {
		return // clienttest has no history
	}
	history, err := admin.New(f.competitor).History(f.t.Context(), client.KindLock, lock)
	if err != nil {
		f.t.Fatal(err)
	}
	writes := slices.DeleteFunc(history.Events, func(e api.HistoryEvent) bool { return !strings.HasPrefix(e.Event, "value_") })
	if len(writes) == 0 || strconv.FormatUint(writes[len(writes)-1].Token, 10) != token {
		f.t.Errorf("%s: token %s has written nothing: %+v", lock, token, writes)
	}
}
