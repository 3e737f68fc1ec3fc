package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/sidelock/sidelock/api"
)

// Load returns what a holder of this name has saved with Save; nil if there is nothing. It stays when the
// name is released, so the next holder can go on where the last one stopped.
//
// The errors are those of Save.
func (g *grant) Load(ctx context.Context) ([]byte, error) {
	var v api.Value
	if err := g.callHeld(ctx, "load", http.MethodGet, nil, &v); err != nil && errorCode(err) != api.NoValue {
		return nil, err
	}
	g.version.Store(v.Version) // 0: there is none
	return v.Data(), nil
}

// Save stores up to 32 KiB for the next holder of this name, in place of what was saved before. If data is
// nil, it deletes that.
//
// The cluster accepts the write only while this grant holds the name. After a loss, Save returns the
// [*LostError], and after Release [ErrReleased]. During an outage it retries until ctx is done or the name
// is lost. If a signal cancels the context of the work, Save still works until Release.
//
// After an error the value is unchanged, unless the error also matches [ErrOutcomeUnknown]: an attempt
// whose response was lost may then have written it, while the grant still held the name.
func (g *grant) Save(ctx context.Context, data []byte) error {
	for unknown := false; ; {
		// Each write names the version that it replaces. So a late copy of it cannot undo the next one.
		version := g.version.Load()
		p := url.Values{"token": {strconv.FormatUint(g.token, 10)}, "version": {strconv.FormatUint(version, 10)}}
		method, stored := http.MethodDelete, api.ValueStored{}
		if data != nil {
			method = http.MethodPut
			p.Set("value_base64", base64.StdEncoding.EncodeToString(data))
		}
		err := g.callHeld(ctx, "save", method, p, &stored)
		unknown = unknown || errors.Is(err, ErrOutcomeUnknown)
		if refused, ok := errors.AsType[*Error](err); ok && refused.Code == api.ValueChanged && refused.Version != version {
			g.version.Store(refused.Version)
			continue
		}
		if err == nil {
			g.version.Store(stored.Version)
		} else if unknown {
			err = markOutcomeUnknown(err)
		}
		return err
	}
}

// callHeld makes a call for the value of the name. It retries until ctx ends or the name is lost.
func (g *grant) callHeld(ctx context.Context, verb, method string, parameters url.Values, answer any) error {
	_ = g.Context().Err() // records a loss that has not been noticed yet
	if err := g.notHeld(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.work, func() {
		if err := g.notHeld(); err != nil {
			cancel(err)
		}
	})()
	r := newRequest(verb+" value of", method, g.kind, g.name)
	if strings.Contains(g.name, ",") {
		r.err = invalid(r.call, api.InvalidName, "several locks have several values: take one lock for the work")
	}
	if r.path = "/v1/values/" + g.name; method == http.MethodPut {
		r.form = parameters
	} else {
		r.query = parameters
	}
	err := g.c.do(ctx, &r, answer, g.left(g.c.now()))
	if err == nil {
		return nil
	}
	unknown := errors.Is(err, ErrOutcomeUnknown)
	if errors.Is(err, ErrStaleToken) {
		err = g.lostError(reasonExpired, "")
		g.stop(err)
	}
	if err = cmp.Or(g.notHeld(), err); unknown {
		return markOutcomeUnknown(err)
	}
	return err
}

// notHeld returns the [*LostError] or [ErrReleased] if the name is not held any more, and nil otherwise.
func (g *grant) notHeld() error {
	if why := context.Cause(g.work); errors.Is(why, ErrLost) || errors.Is(why, ErrReleased) {
		return why
	}
	return nil
}
