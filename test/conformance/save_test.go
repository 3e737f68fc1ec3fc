//go:build e2e

package conformance

import (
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
	"github.com/sidelock/sidelock/test/chaos"
)

// TestClient_Save_IsTheNextHolders saves bytes that are no text, then a long value, an empty one, and none.
func TestClient_Save_IsTheNextHolders(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			saved := "-"
			for i, data := range []string{"00ff0a", strings.Repeat("ff", 31<<10), "", "-"} {
				work := fmt.Sprint("work", i)
				p.take(work, p.lock("saved"), ttl)
				p.do("load", work)
				if l := p.await(work, "loaded"); l.more != saved {
					g.t.Errorf("%s: holder %d loads %.20q, want %.20q", p.name, i, l.more, saved)
				}
				p.do("save", work, data)
				p.await(work, "saved")
				g.wantSavedWith(p.lock("saved"), p.await(work, "in").more)
				saved = data
				p.do("end", work)
				p.await(work, "done")
			}
			if v, err := admin.New(g.rivals).GetValue(g.t.Context(), p.lock("saved")); v != nil || err != nil {
				g.t.Errorf("%s: %v is left, %v", p.name, v, err)
			}
		}
	})
}

// TestClient_SaveAfterPause_ChangesNothing has a program wake up without its lock, with something to save.
func TestClient_SaveAfterPause_ChangesNothing(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			p.take("a", p.lock("stale"), ttl)
			p.do("save", "a", "04")
			p.await("a", "saved")
			token, err := strconv.ParseUint(p.await("a", "in").more, 10, 64)
			if err != nil {
				g.t.Fatal(err)
			}
			p.signal(syscall.SIGSTOP)
			g.forceRelease(p.lock("stale"), token)
			p.do("save", "a", "05")
			p.signal(syscall.SIGCONT)
			p.await("a", "lost")
			v, err := admin.New(g.rivals).GetValue(g.t.Context(), p.lock("stale"))
			if err != nil || v == nil || string(v.Data()) != "\x04" {
				g.t.Errorf("%s: %+v is saved, %v", p.name, v, err)
			}
		}
	})
}

// The write succeeds, but its response is lost, and so is the lock before the client can confirm it.
func TestClient_SaveResponseLost_ReportsUnknownOutcome(t *testing.T) {
	t.Parallel()
	sidecar := &real{t, chaos.Start(t, 1).Nodes[0]}
	var dropped sync.Map // names of the locks whose response was dropped
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: sidecar.API})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method != http.MethodPut || r.StatusCode != http.StatusOK {
			return nil
		}
		dropped.Store(path.Base(r.Request.URL.Path), true)
		return errors.New("response dropped")
	}
	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, retry := dropped.Load(path.Base(r.URL.Path)); retry && r.Method == http.MethodPut {
			panic(http.ErrAbortHandler)
		}
		_ = http.NewResponseController(w).EnableFullDuplex() // pipelines need it
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		relay.CloseClientConnections()
		relay.Close()
	})

	for _, p := range startAll(t, relay.URL) {
		lock := p.lock("unknown")
		p.take("a", lock, ttl)
		token, err := strconv.ParseUint(p.await("a", "in").more, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		p.do("save", "a", "04")
		chaos.Until(t, answerWithin, "the value is written", func() error {
			if _, ok := dropped.Load(lock); !ok {
				return errors.New("no write has succeeded")
			}
			return nil
		})
		sidecar.forceRelease(lock, token)
		if message := p.await("a", "save-failed").more; !strings.Contains(message, "may have") {
			t.Errorf("%s: save failed with %q, want an unknown outcome", p.name, message)
		}
	}
}

// wantSavedWith fails the test unless the last write of a value had this token. Without one, a former holder
// could write.
func (g *group) wantSavedWith(lock, token string) {
	g.t.Helper()
	if _, ok := g.sidecars.(*real); !ok {
		return // clienttest has no history
	}
	history, err := admin.New(g.rivals).History(g.t.Context(), client.KindLock, lock)
	if err != nil {
		g.t.Fatal(err)
	}
	writes := slices.DeleteFunc(history.Events, func(e api.Past) bool { return !strings.HasPrefix(e.Event, "value_") })
	if len(writes) == 0 || strconv.FormatUint(writes[len(writes)-1].Token, 10) != token {
		g.t.Errorf("%s: token %s has written nothing: %+v", lock, token, writes)
	}
}
